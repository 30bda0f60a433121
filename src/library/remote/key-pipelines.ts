/**
 * A frame of commits can wait for seconds in its commit queue. A pipeline sends nothing else meanwhile, because its session would
 * refuse the frame once a later write was applied. The calls behind a slow frame therefore move to another pipeline, which has its
 * own connection and session, and takes all further calls. The handle sends only calls that may pass the frame
 * (commits/slow-frames.ts).
 *
 * Failure model: a session keeps a delayed attempt from following a later write, but two sessions do not order each other. Calls
 * therefore move only while the cluster answers, so that an outage leaves them in one session.
 */

import type { Clock } from '../../env/clock.ts'
import { KeyPipeline, type KeyPipelineOptions } from './key-pipeline.ts'

/** The time for which calls wait behind one frame before they move. */
const BLOCKED_MS = 50
/** Each pipeline but one may be waiting for a slow frame. */
const PIPELINES_MAX = 16

export class KeyPipelines {
  /** Takes the new calls. */
  current: KeyPipeline
  readonly #all: KeyPipeline[] = []
  readonly #clock: Pick<Clock, 'setTimer'>
  readonly #optionsOfNext: () => KeyPipelineOptions
  readonly #probe: () => Promise<unknown>
  #isWatching = false

  /** `probe` resolves if the cluster has a quorum. */
  constructor(
    clock: Pick<Clock, 'setTimer'>,
    optionsOfNext: () => KeyPipelineOptions,
    probe: () => Promise<unknown>,
  ) {
    this.#clock = clock
    this.#optionsOfNext = optionsOfNext
    this.#probe = probe
    this.current = this.#create()
  }

  startDeadline<Result>(call: () => Result): () => Result {
    const { ticks } = this.current
    return () => this.current.runAsOf(ticks, call)
  }

  async drain(): Promise<void> {
    // Calls may move to a new pipeline during the wait.
    do await Promise.all(this.#all.map((pipeline) => pipeline.drain()))
    while (this.#all.some(({ isIdle }) => !isIdle))
  }

  #create(): KeyPipeline {
    const pipeline = new KeyPipeline({ ...this.#optionsOfNext(), onBlocked: this.#watch })
    this.#all.push(pipeline)
    return pipeline
  }

  readonly #watch = (): void => {
    const frame = this.current.blockingFrame
    if (this.#isWatching || frame === null) return
    this.#isWatching = true
    this.#clock.setTimer(BLOCKED_MS, () => void this.#pass(frame))
  }

  async #pass(frame: object): Promise<void> {
    const isBlocked = (): boolean => this.current.blockingFrame === frame
    // The waiting calls report an outage themselves.
    const [probe] = isBlocked() ? await Promise.allSettled([this.#probe()]) : []
    const blocked = this.current
    if (probe?.status === 'fulfilled' && isBlocked()) {
      const idle = this.#all.find(({ isIdle }) => isIdle)
      this.current = idle ?? (this.#all.length < PIPELINES_MAX ? this.#create() : blocked)
      if (this.current !== blocked) blocked.moveWaitingTo(this.current)
    }
    this.#isWatching = false
    this.#watch()
  }
}
