/**
 * A test cluster for `src/replica` without a server: group hosts run the state machine of tiny-machine.ts on simulated
 * disks, network and clocks.
 */
import assert from 'node:assert/strict'
import { slowEngineStore } from '../../sim/cluster/slow-engine.ts'
import { createSimDisk, type SimDisk } from '../../sim/disk/disk.ts'
import {
  createMemoryEngineStore,
  type EngineCall,
  type MemoryEngineStore,
} from '../../sim/disk/memory-engine.ts'
import { createSimNetwork, type SimNetwork } from '../../sim/network/network.ts'
import { createSimClock, type SimClock } from '../../sim/world/clock.ts'
import { driveUntilSettled } from '../../sim/world/drive.ts'
import { createSimLog, type SimLog } from '../../sim/world/logger.ts'
import { createSimRandom, type SimRandom } from '../../sim/world/random.ts'
import { createScheduler, type Scheduler } from '../../sim/world/scheduler.ts'
import { makeGroupId, makeNodeId, makeReplicaId, type ReplicaId } from '../../src/base/ids.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { EngineFault } from '../../src/env/engine.ts'
import type { Address } from '../../src/env/network.ts'
import type { Membership } from '../../src/raft/membership.ts'
import { DEFAULT_GROUP_OPTIONS, type GroupOptions } from '../../src/replica/common/group-options.ts'
import type { Group } from '../../src/replica/group/group.ts'
import { GroupHost } from '../../src/replica/host/group-host.ts'
import { ClusterClock } from '../../src/replica/transport/cluster-clock.ts'
import { Transport } from '../../src/replica/transport/transport.ts'
import { LogHistory } from '../../src/storage/history/log-history.ts'
import { openSharedLog } from '../../src/storage/log/open-shared-log.ts'
import type { SharedLog } from '../../src/storage/log/shared-log.ts'
import { StorageProbe } from '../../src/storage/probe.ts'
import { createTinyMachine, type TinyCommand } from './tiny-machine.ts'

export const CLUSTER_GROUP = makeGroupId(0)
const PORT = 7400

export type ClusterNode = {
  readonly id: ReplicaId
  readonly host: string
  disk: SimDisk
  readonly engines: MemoryEngineStore
  /** Extra latency for each engine call. */
  engineDelayMs: number
  /** Makes calls of its engines fail. */
  engineFaults: ((call: EngineCall, name: string) => EngineFault | null) | null
  clock: SimClock
  transport: Transport
  log: SharedLog
  groups: GroupHost
  logHistory?: LogHistory
  isUp: boolean
  starts: number
  readonly logHealth: string[]
}

export class ReplicaCluster {
  readonly scheduler: Scheduler = createScheduler()
  readonly network: SimNetwork
  readonly log: SimLog
  readonly nodes: ClusterNode[] = []
  /** The state machine version of nodes that start later. */
  version = 1
  /** Whether nodes that start later keep a log history, without a budget. Otherwise a lagging replica gets a snapshot. */
  keepsHistory = false
  readonly #random: SimRandom
  readonly #clock: Clock
  readonly #options: GroupOptions
  #size = 0

  constructor(seed: number, options: Partial<GroupOptions> = {}) {
    this.#random = createSimRandom(seed)
    this.network = createSimNetwork({ scheduler: this.scheduler, random: this.#random.fork('network') })
    this.log = createSimLog(this.scheduler)
    this.#clock = createSimClock(this.scheduler)
    this.#options = { ...DEFAULT_GROUP_OPTIONS, ...options }
  }

  async run<Result>(body: () => Promise<Result>): Promise<Result> {
    try {
      return await driveUntilSettled(this.scheduler, body)
    } catch (error) {
      console.error(this.log.timeline(60))
      throw error
    }
  }

  wait(ms: number): Promise<void> {
    return sleep(this.#clock, ms)
  }

  /** Bootstraps and starts a group of `size` voters. */
  async found(size: number): Promise<void> {
    this.#size = size
    for (let id = 1; id <= size; id++) {
      this.nodes.push(this.#makeNode(id))
      await this.start(this.#node(id), true)
    }
  }

  async start(node: ClusterNode, isNew = false): Promise<void> {
    assert(!node.isUp)
    const random = this.#random.fork(`${node.host} ${this.scheduler.nowMs}`)
    node.clock = createSimClock(this.scheduler)
    node.isUp = true
    node.starts += 1
    const logger = this.log.logger(node.host)
    const { clock } = node
    const network = this.network.attach(node.host, clock)
    node.log = await openSharedLog({ disk: node.disk.disk(), clock, random, logger, segmentBytes: 64 * 1024 })
    const address = { host: node.host, port: PORT }
    node.transport = new Transport(
      { network, clock: new ClusterClock(clock, logger), random, logger },
      {
        clusterId: 'c',
        replicaId: node.id,
        nodeId: makeNodeId(node.host),
        incarnation: node.starts,
        address,
      },
      {
        onRaftMessages: (group, from, messages) => node.groups.onRaftMessages(group, from, messages),
        onNotice: (kind, from, body) => node.groups.onNotice(kind, from, body),
        onPeerClosed: (peer) => node.groups.onPeerClosed(peer),
        onPeerRestarted: (peer) => node.groups.onPeerRestarted(peer),
        onUnreachable: (peer) => node.groups.onUnreachable(peer),
        onReceiving: (peer) => node.groups.onReceiving(peer),
        onPeerAddress: () => undefined,
      },
    )
    const engines = slowEngineStore(node.engines, clock, () => 0.1 + random.next() + node.engineDelayMs)
    const probe = new StorageProbe(node.disk.disk(), random)
    if (this.keepsHistory)
      node.logHistory = new LogHistory({ disk: node.disk.disk(), clock, logger }, node.host, () => null)
    node.groups = new GroupHost(
      node.id,
      {
        clock,
        random,
        logger,
        disk: node.disk.disk(),
        log: node.log,
        engines,
        transport: node.transport,
        incarnation: node.starts,
        clusterVersion: () => this.version,
        probe: () => probe.run(),
        ...(node.logHistory && { logHistory: node.logHistory }),
      },
      this.#options,
      {
        machineOf: () => ({
          machine: createTinyMachine(this.version),
          advanceTime: { kind: 'time' },
          makesStateGrow: ({ kind }) => kind === 'set',
        }),
        mayCreate: () => true,
        onStaleData: (_cause, reason) => assert.fail(reason),
        onChange: () => undefined,
        onApplied: () => undefined,
        onOutdated: () => undefined,
        onLogHealth: (error) => node.logHealth.push(error === null ? 'well' : error.message),
      },
    )
    await node.transport.listen(address)
    await node.groups.recover()
    if (isNew) await node.groups.found(CLUSTER_GROUP, this.#initialMembership())
    node.groups.start()
    node.transport.setPeers(this.#addresses())
  }

  /** Kills the process. With `losesPower`, unsynced data is lost too. */
  crash(node: ClusterNode, losesPower = true): void {
    node.isUp = false
    node.clock.kill()
    this.network.kill(node.host, 'reset')
    if (losesPower) node.disk.crash()
    else node.disk.kill()
    node.engines.crash()
  }

  async stop(node: ClusterNode): Promise<void> {
    await node.groups.stop()
    await node.transport.stop()
    await node.log.close()
    node.isUp = false
    node.clock.kill()
    this.network.kill(node.host, 'close')
    node.disk.kill()
    node.engines.crash()
  }

  /** Waits for a live leader and returns the one with the highest term. */
  async leader(among: readonly ClusterNode[] = this.nodes): Promise<ClusterNode> {
    for (let attempt = 0; attempt < 2_000; attempt++) {
      const leaders = among.filter((node) => node.isUp && groupOf(node)?.isLeader === true)
      const newest = leaders.sort((left, right) => termOf(right) - termOf(left))[0]
      if (newest !== undefined) return newest
      await this.wait(5)
    }
    throw new Error('no leader')
  }

  /**
   * Executes the command exactly once. Retries only after failures that prove it did not execute; any other failure fails
   * the test.
   */
  async execute(command: TinyCommand, among: readonly ClusterNode[] = this.nodes): Promise<string> {
    for (let attempt = 0; attempt < 200; attempt++) {
      const outcome = await propose(await this.leader(among), command)
      if (!outcome.startsWith('!')) return outcome
      assert(
        outcome === '!notLeader' || outcome === '!notCommitted',
        `${outcome} although no fault was injected`,
      )
      await this.wait(20)
    }
    throw new Error('never executed')
  }

  async until(what: string, condition: () => boolean, withinMs = 20_000): Promise<void> {
    const endMs = this.scheduler.nowMs + withinMs
    while (!condition()) {
      if (this.scheduler.nowMs > endMs) throw new Error(`timed out after ${withinMs} ms: ${what}`)
      await this.wait(10)
    }
  }

  #initialMembership(): Membership {
    const voters: ReplicaId[] = []
    for (let id = 1; id <= this.#size; id++) voters.push(makeReplicaId(id))
    return { voters, votersOutgoing: [], learners: [], learnersNext: [] }
  }

  #addresses(): Map<ReplicaId, Address> {
    return new Map(this.#initialMembership().voters.map((id) => [id, { host: `n${id}`, port: PORT }]))
  }

  #node(id: number): ClusterNode {
    return this.nodes[id - 1] as ClusterNode
  }

  #makeNode(id: number): ClusterNode {
    const random = this.#random.fork(`node ${id}`)
    const node: ClusterNode = {
      id: makeReplicaId(id),
      host: `n${id}`,
      engines: createMemoryEngineStore({
        random: random.fork('engines'),
        faultFor: (call, name) => node.engineFaults?.(call, name) ?? null,
      }),
      isUp: false,
      engineDelayMs: 0,
      engineFaults: null,
      starts: 0,
      logHealth: [],
    } as unknown as ClusterNode
    node.disk = createSimDisk({
      random: random.fork('disk'),
      clock: {
        wallMs: () => node.clock.wallMs(),
        monotonicMs: () => node.clock.monotonicMs(),
        setTimer: (delayMs, run) => node.clock.setTimer(delayMs, run),
        endOfTurn: (run) => node.clock.endOfTurn(run),
      },
      latencyMs: () => 0.5 + random.next(),
    })
    return node
  }
}

export function groupOf(node: ClusterNode): Group<TinyCommand, string> | undefined {
  return node.groups?.groups.get(CLUSTER_GROUP)
}

function termOf(node: ClusterNode): number {
  return groupOf(node)?.raft.term ?? 0
}

/** The reply, or `!` and the kind of failure. */
export function propose(node: ClusterNode, command: TinyCommand): Promise<string> {
  return new Promise((resolve) => {
    const group = groupOf(node)
    assert(group !== undefined)
    group.propose(command, 32, { reply: resolve, fail: (failure) => resolve(`!${failure.kind}`) })
  })
}

export function query(node: ClusterNode, command: TinyCommand): Promise<string> {
  return new Promise((resolve) => {
    const group = groupOf(node)
    assert(group !== undefined)
    group.query(command, { reply: resolve, fail: (failure) => resolve(`!${failure.kind}`) })
  })
}
