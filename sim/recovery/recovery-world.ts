/**
 * The cluster of the recovery simulation, with the steps and checks that its scenarios share.
 *
 * Three nodes hold the data, and two spare hosts can join. The application calls a gateway-only node, so each write reaches a
 * data node once: the leader from the gateway, and a follower from the leader.
 */
import assert from 'node:assert/strict'
import { CONTROL_GROUP, type GroupId } from '../../src/base/ids.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../src/replica/common/group-options.ts'
import type { NodeOptions } from '../../src/server/node/node-options.ts'
import { BALANCE_DEFAULTS } from '../../src/server/placement/balance/balance-options.ts'
import { moveLeader } from '../availability/run-availability.ts'
import type { Scenario } from '../cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../cluster/scenario-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { pollUntil } from '../seeds/settle.ts'
import type { SimLogLine } from '../world/logger.ts'
import type { SimRandom } from '../world/random.ts'
import { awaitRedundancy } from './redundancy.ts'
import { type SteadyWrites, WRITE_BYTES_PER_MS } from './steady-writes.ts'
import { TrafficMeter } from './traffic-meter.ts'

export const KIB = 1024
export const DATA_BYTES = 4_096 * KIB
/** The limit of the logs in memory, over all data groups: 1/256 of the data. */
export const LOG_BYTES = 16 * KIB
/** Ten times the write rate. A copy takes about nine seconds, during which the writes fill the log about 30 times. */
export const BANDWIDTH_BYTES_PER_MS = 10 * WRITE_BYTES_PER_MS
export const DISK_BYTES = 16 * DATA_BYTES
/** The time limit of each step of a recovery: that of five copies. */
const STEP_MS_MAX = (5 * DATA_BYTES) / BANDWIDTH_BYTES_PER_MS
const BOUND_FACTOR = 1.5
/** A recovery must not end by starving the writers. They may lose this share of their rate to elections and restarts. */
const LOST_RATE_SHARE_MAX = 0.5

/** How an empty replica is copied. Any other replica always gets records. */
export type CopyKind = 'files' | 'records'

/** The node options, scaled down to match the data and the bandwidth. */
export function scaledOptions(dataGroups: number, copyKind: CopyKind): Partial<NodeOptions> {
  const logBytesMax = LOG_BYTES / dataGroups
  return {
    dataGroups,
    logSegmentBytes: 64 * KIB,
    // Only the scenarios move leaders and replicas.
    balance: { ...BALANCE_DEFAULTS, mode: 'off' },
    groupOptions: {
      logBytesMax,
      logKeepBytes: logBytesMax / 4,
      maxMessageBytes: 8 * KIB,
      maxInflightBytes: 2 * logBytesMax,
      snapshotChunkBytes: 8 * KIB,
      fileCopyBytesMin: copyKind === 'files' ? DATA_BYTES / 8 : Number.POSITIVE_INFINITY,
      store: { ...DEFAULT_GROUP_OPTIONS.store, flushBytes: logBytesMax / 4, cacheBytes: 4 * logBytesMax },
    },
  }
}

export const FILES_BEGUN = 'sending a snapshot of files'

/** The line's message, which for a snapshot includes its kind. */
export function eventOf({ message, fields }: SimLogLine): string {
  return message === 'sending a snapshot' ? `${message} of ${String(fields['kind'])}` : message
}

/** A recovery that is being measured. */
export type Recovery = {
  readonly receiver: SimNode
  readonly traffic: TrafficMeter
  readonly startedMs: number
  /** The counters at the start. */
  readonly writtenBytes: number
  readonly snapshots: number
}

export class RecoveryWorld {
  readonly cluster: SimCluster
  readonly random: SimRandom
  readonly writes: SteadyWrites
  readonly copyKind: CopyKind
  /** The nodes that must be the voters of every group once the recovery has ended. */
  members: readonly SimNode[]
  readonly #events: string[]
  readonly #scenario: Scenario
  readonly #gateway: SimNode
  readonly #spares: SimNode[]

  /** `events` receives one line for each step and measurement. */
  constructor(
    scenario: Scenario,
    random: SimRandom,
    writes: SteadyWrites,
    copyKind: CopyKind,
    events: string[],
  ) {
    const { nodes } = scenario.cluster
    this.cluster = scenario.cluster
    this.random = random
    this.writes = writes
    this.copyKind = copyKind
    this.members = nodes.slice(0, 3)
    this.#events = events
    this.#scenario = scenario
    this.#gateway = nodes[3] as SimNode
    this.#spares = nodes.slice(4)
  }

  /** The leader of the first data group. */
  get leader(): SimNode {
    return leaderOf(this.#scenario)
  }

  note(event: string): void {
    this.#events.push(`${(this.cluster.scheduler.nowMs / 1_000).toFixed(1)} s: ${event}`)
    this.cluster.log.logger('scenario').info(event)
  }

  othersThan(...nodes: readonly SimNode[]): SimNode[] {
    return this.members.filter((member) => !nodes.includes(member))
  }

  pickFollower(): SimNode {
    return this.random.pick(this.othersThan(this.leader))
  }

  // ---- Steps

  /** Makes `node` the leader of every data group. */
  async lead(node: SimNode): Promise<void> {
    this.note(`${node.host} becomes the leader`)
    for (const group of this.#dataGroups) await moveLeader(this.#scenario, group, node)
  }

  /** Kills the process or cuts its power. */
  crash(node: SimNode): void {
    const losesPower = this.random.chance(0.5)
    this.note(`${node.host} ${losesPower ? 'loses power' : 'is killed'}`)
    node.crash(losesPower ? 'nothing' : 'reset', losesPower)
  }

  async stop(node: SimNode): Promise<void> {
    assert(node.running !== null, `${node.host} is not running`)
    this.note(`${node.host} stops gracefully`)
    await this.#scenario.settle(`${node.host} stops`, node.running.stop())
    node.crash('close', false)
  }

  async start(node: SimNode): Promise<void> {
    this.note(`${node.host} starts`)
    node.start()
    await this.waitUntil(`${node.host} serves`, () => node.running !== null)
  }

  async restart(node: SimNode, how: 'crash' | 'stop' = this.random.pick(['crash', 'stop'])): Promise<void> {
    await this[how](node)
    await this.cluster.run(this.random.between(100, 600))
    await this.start(node)
  }

  /** Starts `node` with an empty disk. */
  async startEmpty(node: SimNode): Promise<void> {
    node.wipe(this.othersThan(node).flatMap(({ isUp, peerAddress }) => (isUp ? [peerAddress] : [])))
    await this.start(node)
  }

  /** Adds a spare host and removes `old`, as an operator would. Returns the new node. */
  async replace(old: SimNode): Promise<SimNode> {
    const spare = this.#spares.shift()
    assert(spare !== undefined)
    await this.startEmpty(spare)
    this.note(`the operator removes ${old.host}`)
    const operator = await connectScenarioClient(this.#scenario, this.#gateway)
    const reply = await this.#scenario.settle(
      'the removal is accepted',
      operator.redis.call('HOLDFAST.PLACEMENT', 'REMOVENODE', old.host),
    )
    assert(reply.kind !== 'error' && reply.kind !== 'lost', `the removal failed: ${JSON.stringify(reply)}`)
    operator.redis.close()
    this.members = [...this.othersThan(old), spare]
    return spare
  }

  stopWrites(): Promise<void> {
    return this.#scenario.settle('the writes end', this.writes.stop())
  }

  waitUntil(what: string, condition: () => boolean): Promise<void> {
    const isMet = (): boolean => {
      this.#checkProcesses()
      return condition()
    }
    return pollUntil(this.cluster, what, isMet, STEP_MS_MAX)
  }

  /** Lets time pass until the application has written `bytes` more. */
  write(bytes: number): Promise<void> {
    const goal = this.writes.writtenBytes + bytes
    return this.waitUntil(`${formatKib(bytes)} are written`, () => this.writes.writtenBytes >= goal)
  }

  /** Lets time pass until the receiver has received `bytes` in this recovery. */
  async receive({ receiver, traffic }: Recovery, bytes: number): Promise<void> {
    const what = `${receiver.host} has received ${formatKib(bytes)}`
    await this.waitUntil(what, () => traffic.receivedBy(receiver) >= bytes)
    this.note(what)
  }

  // ---- Checks

  /** Begins to measure a recovery of `receiver`. Call before its fault. */
  measure(receiver: SimNode): Recovery {
    return {
      receiver,
      traffic: new TrafficMeter(this.cluster),
      startedMs: this.cluster.scheduler.nowMs,
      writtenBytes: this.writes.writtenBytes,
      snapshots: this.#snapshots,
    }
  }

  /**
   * What a healthy follower has received since the recovery began. That is the smaller count of the other members, because a
   * leader also receives acknowledgements, and a member that joined meanwhile has received a copy.
   */
  missedBytes({ receiver, traffic }: Recovery): number {
    return Math.min(...this.othersThan(receiver).map((node) => traffic.receivedBy(node)))
  }

  /** Requires that redundancy returns without a copy, for at most 1.5 times what the receiver missed. */
  async expectCatchUp(recovery: Recovery): Promise<void> {
    const violations = await this.#awaitEnd(recovery)
    const copies = this.#snapshots - recovery.snapshots
    if (copies > 0) violations.push(`replicas installed ${copies} ${copies === 1 ? 'copy' : 'copies'}`)
    const missedBytes = this.missedBytes(recovery)
    const basis = `${BOUND_FACTOR} × ${formatKib(missedBytes)} missed`
    this.#judge(recovery, BOUND_FACTOR * missedBytes, basis, violations)
  }

  /** Requires that redundancy returns, for at most `factor` times the data, plus the writes meanwhile. */
  async expectCopy(recovery: Recovery, factor = BOUND_FACTOR): Promise<void> {
    const violations = await this.#awaitEnd(recovery)
    const { dataBytes, isWriting } = this.writes
    const missedBytes = isWriting ? this.missedBytes(recovery) : 0
    const basis = `${factor} × ${formatKib(dataBytes)} of data + ${formatKib(missedBytes)} of writes`
    this.#judge(recovery, factor * dataBytes + missedBytes, basis, violations)
  }

  /** Whether any node has logged this message since the recovery began. */
  hasLogged({ startedMs }: Recovery, message: string): boolean {
    return this.cluster.log.lines.some((line) => line.timeMs >= startedMs && eventOf(line) === message)
  }

  /**
   * Requires that an empty replica was copied in the run's way. With files, `end` says whether they arrived, or a fault has made
   * records complete the copy. A replica that has its files must verify and compact them.
   */
  async expectCopyKind(recovery: Recovery, end: CopyKind = 'files'): Promise<void> {
    const isFiles = this.copyKind === 'files'
    assert.equal(this.hasLogged(recovery, FILES_BEGUN), isFiles, 'whether a file copy began')
    const hasArrived = this.hasLogged(recovery, 'received the files of a replica')
    if (end === 'files') assert.equal(hasArrived, isFiles, 'whether a file copy ended')
    if (!hasArrived) return
    await this.waitUntil('the copy is checked', () =>
      this.hasLogged(recovery, 'erased the deleted values of a copied replica'),
    )
  }

  async expectRedundancy(): Promise<void> {
    const violations = await this.#awaitRedundancy()
    assert(violations.length === 0, violations.join('; '))
  }

  async #awaitRedundancy(): Promise<string[]> {
    const gaps = await awaitRedundancy(this.cluster, this.members, STEP_MS_MAX)
    this.#checkProcesses()
    if (gaps.length === 0) return []
    return [`redundancy did not return within ${Math.round(STEP_MS_MAX / 1_000)} s (${gaps.join(', ')})`]
  }

  async #awaitEnd({ startedMs, writtenBytes }: Recovery): Promise<string[]> {
    const violations = await this.#awaitRedundancy()
    const offeredBytes = WRITE_BYTES_PER_MS * (this.cluster.scheduler.nowMs - startedMs)
    const doneBytes = this.writes.writtenBytes - writtenBytes
    if (this.writes.isWriting && doneBytes < (1 - LOST_RATE_SHARE_MAX) * offeredBytes)
      violations.push(`the application wrote only ${formatKib(doneBytes)} of ${formatKib(offeredBytes)}`)
    return violations
  }

  #judge({ receiver, traffic }: Recovery, boundBytes: number, basis: string, violations: string[]): void {
    const receivedBytes = traffic.receivedBy(receiver)
    const outcome = `${receiver.host} received ${formatKib(receivedBytes)}, and the bound is ${formatKib(boundBytes)} (${basis})`
    this.note(outcome)
    if (receivedBytes > boundBytes) violations.push(outcome)
    assert(violations.length === 0, violations.join('; '))
  }

  /** A removed node exits with an error, so only the members and the gateway are checked. */
  #checkProcesses(): void {
    for (const { host, failure, startFailure } of [...this.members, this.#gateway]) {
      const cause = failure ?? startFailure
      if (cause !== null) throw new Error(`${host} failed: ${cause.message}`, { cause })
    }
  }

  get #dataGroups(): GroupId[] {
    return [...this.cluster.checkers.keys()].filter((group) => group !== CONTROL_GROUP)
  }

  get #snapshots(): number {
    return this.#dataGroups.reduce(
      (sum, group) => sum + (this.cluster.checkers.get(group)?.snapshots ?? 0),
      0,
    )
  }
}

export function formatKib(bytes: number): string {
  return `${Math.round(bytes / KIB)} KiB`
}
