/** Real nodes that restart on the same data directory and ports with either an earlier release or this one. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { entryPointOf, type PreviousRelease } from '../../../tools/previous-release.ts'
import {
  type HoldfastProcess,
  runHoldfast,
  startHoldfast,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { SERVING } from '../../support/launch-holdfast.ts'

/** `previous` is the release with which the node was created. */
export type Release = 'previous' | 'current' | PreviousRelease
type Ports = Readonly<Record<'redis' | 'milvus' | 'http' | 'peer', number>>

/** A generous timeout that only a hung test reaches. */
const TIMEOUT_MS = 120_000

export class UpgradeNode {
  readonly id: string
  readonly directory: string
  readonly ports: Ports
  readonly previous: PreviousRelease
  readonly #t: TestContext
  readonly #processes: HoldfastProcess[] = []

  constructor(t: TestContext, previous: PreviousRelease, id: string, root: string, ports: Ports) {
    this.#t = t
    this.previous = previous
    this.id = id
    this.directory = join(root, id)
    this.ports = ports
  }

  /** The output of all its processes. */
  get log(): string {
    return this.#processes.map((one) => one.out() + one.err()).join('')
  }

  /** Starts a process without waiting for it. The result waits until it serves, or until it has exited for a reason. */
  launch(release: Release, ...flags: readonly string[]) {
    const started = this.#spawn(release, flags)
    return {
      serving: async (): Promise<void> => void (await started.waitForOutput(SERVING)),
      failed: async (reason: RegExp): Promise<void> => {
        await started.waitForOutput(reason, 'err')
        assert.notEqual((await started.exited).code, 0)
      },
    }
  }

  start(release: Release, ...flags: readonly string[]): Promise<void> {
    return this.launch(release, ...flags).serving()
  }

  assertStartFails(release: Release, flags: readonly string[], reason: RegExp): Promise<void> {
    return this.launch(release, ...flags).failed(reason)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    const running = this.#processes.at(-1) ?? assert.fail(`${this.id} never started`)
    running.kill(signal)
    await running.exited
  }

  async status(): Promise<NodeStatus> {
    return (await (await this.#get('/status')).json()) as NodeStatus
  }

  async version(): Promise<number | undefined> {
    return (await this.status()).upgrade?.clusterVersion
  }

  async isReady(): Promise<boolean> {
    return (await this.#get('/readyz')).ok
  }

  #get(path: string): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.ports.http}${path}`, { headers: { connection: 'close' } })
  }

  /** The output of this release's CLI, pointed at the node. */
  async cli(...words: readonly string[]): Promise<string> {
    const { out, err } = await runHoldfast(this.#t, [...words, '--data-dir', this.directory])
    return out + err
  }

  #spawn(release: Release, flags: readonly string[]): HoldfastProcess {
    const ports = Object.entries(this.ports).map(([name, port]) => `--${name}-port=${port}`)
    const words = ['start', `--node-id=${this.id}`, `--data-dir=${this.directory}`, ...ports, ...flags]
    const earlier = release === 'previous' ? this.previous : release
    const started = startHoldfast(
      this.#t,
      words,
      earlier === 'current' ? {} : { main: entryPointOf(earlier) },
    )
    this.#processes.push(started)
    return started
  }
}

/** `existing` describes the directories of a fixture. */
export async function createNodes(
  t: TestContext,
  previous: PreviousRelease,
  count: number,
  existing?: { readonly root: string; readonly peerPortOf: (nodeId: string) => number },
): Promise<readonly UpgradeNode[]> {
  const root = existing?.root ?? (await temporaryDirectory(t))
  const free = await takeFreePorts(4 * count)
  return Array.from({ length: count }, (_, at) => {
    const [redis, milvus, http, peer] = free.slice(4 * at) as [number, number, number, number]
    const id = `n${at + 1}`
    return new UpgradeNode(t, previous, id, root, {
      redis,
      milvus,
      http,
      peer: existing?.peerPortOf(id) ?? peer,
    })
  })
}

export async function until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS
  while (!(await isTrue())) {
    assert(performance.now() < deadlineMs, `timed out waiting until ${what}`)
    await sleep(50)
  }
}
