/** Real nodes that restart on the same data directory and ports with either an earlier release or this one. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../src/cli/demo/free-ports.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { entryPointOf, type PreviousRelease } from '../../../tools/previous-release.ts'
import {
  type HoldfastProcess,
  runHoldfast,
  startHoldfast,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { SERVING } from '../../support/launch-holdfast.ts'

export type Release = 'previous' | 'current'
type Ports = Readonly<Record<'redis' | 'milvus' | 'http' | 'peer', number>>

/** A generous timeout that only a hung test reaches. */
const TIMEOUT_MS = 120_000

export class UpgradeNode {
  readonly id: string
  readonly directory: string
  readonly ports: Ports
  readonly #t: TestContext
  readonly #previous: { readonly main: string }
  readonly #processes: HoldfastProcess[] = []

  constructor(t: TestContext, previous: PreviousRelease, id: string, root: string, ports: Ports) {
    this.#t = t
    this.#previous = { main: entryPointOf(previous) }
    this.id = id
    this.directory = join(root, id)
    this.ports = ports
  }

  /** The output of all its processes. */
  get log(): string {
    return this.#processes.map((one) => one.out() + one.err()).join('')
  }

  async start(release: Release, ...flags: readonly string[]): Promise<void> {
    await this.#spawn(release, flags).waitForOutput(SERVING)
  }

  async assertStartFails(release: Release, flags: readonly string[], reason: RegExp): Promise<void> {
    const started = this.#spawn(release, flags)
    await started.waitForOutput(reason, 'err')
    assert.notEqual((await started.exited).code, 0)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    const running = this.#processes.at(-1) ?? assert.fail(`${this.id} never started`)
    running.kill(signal)
    await running.exited
  }

  async status(): Promise<NodeStatus> {
    const response = await fetch(`http://127.0.0.1:${this.ports.http}/status`, {
      headers: { connection: 'close' },
    })
    return (await response.json()) as NodeStatus
  }

  /** The output of this release's CLI, pointed at the node. */
  async cli(...words: readonly string[]): Promise<string> {
    const { out, err } = await runHoldfast(this.#t, [...words, '--data-dir', this.directory])
    return out + err
  }

  #spawn(release: Release, flags: readonly string[]): HoldfastProcess {
    const ports = Object.entries(this.ports).map(([name, port]) => `--${name}-port=${port}`)
    const words = ['start', `--node-id=${this.id}`, `--data-dir=${this.directory}`, ...ports, ...flags]
    const started = startHoldfast(this.#t, words, release === 'previous' ? this.#previous : {})
    this.#processes.push(started)
    return started
  }
}

export async function createNodes(
  t: TestContext,
  previous: PreviousRelease,
  count: number,
): Promise<readonly UpgradeNode[]> {
  const root = await temporaryDirectory(t)
  const free = await takeFreePorts(4 * count)
  return Array.from({ length: count }, (_, at) => {
    const [redis, milvus, http, peer] = free.slice(4 * at) as [number, number, number, number]
    return new UpgradeNode(t, previous, `n${at + 1}`, root, { redis, milvus, http, peer })
  })
}

export async function until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS
  while (!(await isTrue())) {
    assert(performance.now() < deadlineMs, `timed out waiting until ${what}`)
    await sleep(50)
  }
}
