/**
 * Measures how long each slot migration that this node drives has made no progress. Progress is a batch of records that the
 * target group has accepted, or a view that it is loading.
 * Retrying is not progress, and waiting behind migrations that advance is not a stall.
 */
import type { Clock } from '../../../env/clock.ts'
import type { Warmth } from '../../common/warmth.ts'

export type MoveProgress = {
  readonly copiedBytes: number
  readonly stalledMs: number
  /** The views of one replica of the target, while the move waits for them. */
  readonly views?: Warmth
}

export class MoveProgressTracker {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #moves = new Map<number, { copiedBytes: number; progressMs: number; views?: Warmth | undefined }>()
  #anyProgressMs = Number.NEGATIVE_INFINITY

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  onAttempt(move: number): void {
    this.onViews(move, undefined)
    if (!this.#moves.has(move))
      this.#moves.set(move, { copiedBytes: 0, progressMs: this.#clock.monotonicMs() })
  }

  onCopied(move: number, bytes: number): void {
    const known = this.#moves.get(move)
    if (known === undefined) return
    this.#anyProgressMs = this.#clock.monotonicMs()
    known.progressMs = this.#anyProgressMs
    known.copiedBytes += bytes
  }

  onViews(move: number, views: Warmth | undefined): void {
    const known = this.#moves.get(move)
    if (known !== undefined) known.views = views
    if (views?.outOfMemory === 0) this.onCopied(move, 0)
  }

  /** The move is waiting for other migrations of this node, so their progress counts as its own. */
  onQueued(move: number): void {
    const known = this.#moves.get(move)
    if (known !== undefined) known.progressMs = Math.max(known.progressMs, this.#anyProgressMs)
  }

  /** Forgets the moves that have ended or that another node drives now. */
  retain(isDrivenHere: (move: number) => boolean): void {
    for (const move of this.#moves.keys()) if (!isDrivenHere(move)) this.#moves.delete(move)
  }

  /** Null if this node has not attempted the move. */
  progressOf(move: number): MoveProgress | null {
    const known = this.#moves.get(move)
    if (known === undefined) return null
    return {
      copiedBytes: known.copiedBytes,
      stalledMs: Math.round(this.#clock.monotonicMs() - known.progressMs),
      ...(known.views && { views: known.views }),
    }
  }
}
