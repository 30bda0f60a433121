/** Real nodes, each in a memory cgroup of its own. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../src/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { ANY_PORTS } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup, type MemoryCgroup } from '../../support/memory-cgroup.ts'
import { NodeProcess } from '../nemesis/node-process.ts'

export const MIB: number = 2 ** 20
const HANG_TIMEOUT_MS = 600_000

export class LimitedCluster {
  readonly cgroups: readonly MemoryCgroup[]
  readonly nodes: readonly NodeProcess[]
  #startedCount = 0

  /** The first node uses the directory `n1` under `root`, which may hold data. The others join it. */
  constructor(root: string, count: number, limitMib: number, moreFlags: readonly string[] = []) {
    assert(CAN_LIMIT_MEMORY, 'this test needs root and the cgroup memory controller')
    this.cgroups = Array.from({ length: count }, () => createMemoryCgroup(limitMib * MIB))
    this.nodes = this.cgroups.map(({ launcher }, at) => {
      const id = `n${at + 1}`
      const flags = [...ANY_PORTS, ...moreFlags]
      return new NodeProcess({ id, directory: join(root, id), flags, environment: {}, launcher })
    })
  }

  /** Spreads callers over the nodes. */
  node(caller = 0): NodeProcess {
    return this.nodes[caller % this.nodes.length] as NodeProcess
  }

  /** Starts those of the first `count` nodes that are not running, and waits until all of them vote. */
  async start(count: number = this.nodes.length): Promise<void> {
    if (!this.node().isRunning) await this.node().start()
    const { host, port } = this.node().peer
    for (const node of this.nodes.slice(1, count))
      if (!node.isRunning) await node.start(['--join', `${host}:${port}`])
    this.#startedCount = count
    const areVoters = async (): Promise<boolean> =>
      (await this.status()).groups.every(
        ({ replicas }) => replicas.filter(({ role }) => role !== 'learner').length === count,
      )
    await this.survive(this.until('all nodes are voters', areVoters))
  }

  connect(caller = 0): ReturnType<typeof connect> {
    const { host, port } = this.node(caller).redis
    return connect(`holdfast://${host}:${port}`, { deadlineMs: 120_000 })
  }

  async status(caller = 0): Promise<NodeStatus> {
    const { host, port } = this.node(caller).http
    return (await (await fetch(`http://${host}:${port}/status`)).json()) as NodeStatus
  }

  /** Waits until the node has applied what its peer has committed now. */
  async catchUp(at: number): Promise<void> {
    const commits = new Map((await this.status(at + 1)).groups.map(({ gid, commit }) => [gid, commit]))
    await this.until(`${this.node(at).id} has caught up`, async () =>
      (await this.status(at)).groups.every(
        ({ gid, local }) => (local?.applied ?? -1) >= (commits.get(gid) ?? 0),
      ),
    )
  }

  /** The anonymous memory of the fullest node. */
  usedBytes(): number {
    return Math.max(...this.cgroups.map((one, at) => (this.node(at).isRunning ? one.anonymousBytes() : 0)))
  }

  /** Lowers limits of 1 GiB or more to the current use plus `bytes`. */
  async limitFreeMemory(bytes: number): Promise<void> {
    for (const cgroup of this.cgroups) cgroup.setLimit(cgroup.anonymousBytes() + bytes)
    await this.until(
      'the node has seen its limit',
      async () => ((await this.status()).storage.collectionMemory?.budgetBytes ?? 0) < 400 * MIB,
    )
  }

  async until(what: string, isDone: () => Promise<boolean>): Promise<void> {
    for (const endMs = performance.now() + HANG_TIMEOUT_MS; !(await isDone()); await sleep(500))
      assert(performance.now() < endMs, `gave up waiting until ${what}`)
  }

  /** Rejects as soon as a node exits, because its clients would retry until their deadlines. */
  async survive<Result>(work: Promise<Result>): Promise<Result> {
    const exits = this.nodes.slice(0, this.#startedCount).map(async (node, at) => {
      await node.exited
      return assert.fail(
        `${node.id} exited; OOM kills: ${this.cgroups[at]?.oomKills()}\n${node.log.slice(-1_500)}`,
      )
    })
    return Promise.race([work, ...exits])
  }

  async close(): Promise<void> {
    for (const node of this.nodes) if (node.isRunning) await node.kill()
    for (const cgroup of this.cgroups) cgroup.remove()
  }
}
