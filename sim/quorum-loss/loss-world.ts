/** A simulated cluster with backups, a log archive and writers, and the steps of losing nodes and recovering from it. */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import type { GroupId } from '../../src/base/ids.ts'
import { createRaft } from '../../src/raft/create-raft.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../src/replica/common/group-options.ts'
import { manifestObject } from '../../src/server/backup/format/backup-objects.ts'
import { NO_SCHEDULE } from '../../src/server/backup/service/backup-options.ts'
import { startNode } from '../../src/server/node/node.ts'
import type { NodeOptions } from '../../src/server/node/node-options.ts'
import { BALANCE_DEFAULTS } from '../../src/server/placement/balance/balance-options.ts'
import type {
  RecoveryProgress,
  RecoverySummary,
} from '../../src/server/placement/quorum-loss/quorum-recovery-summary.ts'
import { MilvusClient } from '../cluster/milvus-client.ts'
import { RedisClient } from '../cluster/redis-client.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { connectScenarioClient, type PlainReply } from '../cluster/scenario-client.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode, type SimProgram } from '../cluster/sim-node.ts'
import { createSimObjectStore, type SimObjectStore } from '../object-store/object-store.ts'
import { attachApplication } from '../regressions/library/connect-scenario.ts'
import { pollUntil } from '../seeds/settle.ts'
import { SIM_SNAPSHOTS, SnapshotUser } from '../workloads/snapshot-user.ts'
import { createSimClock, type SimClock } from '../world/clock.ts'
import { UniqueWrites } from './unique-writes.ts'

export type LossOptions = {
  readonly seed: number | string
  readonly nodes: number
  readonly node?: Partial<NodeOptions>
  readonly onLine?: (line: string) => void
}

const STEP_MS_MAX = 90_000
const REQUEST_TIMEOUT_MS = 1_000
const STORE_LATENCY_MS = 5
const POLL_MS = 20
/** Longer than a node takes to notice that a silent peer is gone. */
export const SILENCE_MS = 1_700
const LOG_BYTES = 8 * 1024

const NODE_OPTIONS: Partial<NodeOptions> = {
  heartbeatMs: 100,
  electionTimeoutMs: 300,
  logSegmentBytes: 64 * 1024,
  scrubIntervalMs: 3_600_000,
  snapshots: SIM_SNAPSHOTS,
  backup: { ...NO_SCHEDULE, to: 'sim://objects', intervalMs: 4_000, archive: { intervalMs: 400 } },
  balance: { ...BALANCE_DEFAULTS, mode: 'off' },
  groupOptions: {
    logBytesMax: LOG_BYTES,
    logKeepBytes: LOG_BYTES / 4,
    fileCopyBytesMin: 0,
    store: { ...DEFAULT_GROUP_OPTIONS.store, flushBytes: LOG_BYTES / 4 },
  },
}

export class LossWorld {
  readonly cluster: SimCluster
  readonly clock: SimClock
  readonly bucket: SimObjectStore
  readonly writes: UniqueWrites
  /** The nodes that are not lost, whether or not they are running. */
  readonly live: SimNode[]
  readonly lost: SimNode[] = []
  readonly user: SnapshotUser
  /** The steps of the run, for the report of a failure. */
  readonly events: string[] = []
  /** Receives each line that a node logs. */
  onLine: (line: string) => void = () => {}
  clusterId = ''
  #scenario: Scenario | null = null
  #calls = 0
  #connect: ReturnType<typeof attachApplication> | null = null

  constructor({ seed, nodes, node, onLine }: LossOptions) {
    this.bucket = createSimObjectStore({
      latencyMs: () => STORE_LATENCY_MS,
      clock: {
        wallMs: () => this.clock.wallMs(),
        monotonicMs: () => this.clock.monotonicMs(),
        setTimer: (delayMs, run) => this.clock.setTimer(delayMs, run),
        endOfTurn: (run) => this.clock.endOfTurn(run),
      },
    })
    this.cluster = createSimCluster({
      ...{ seed, nodes, bucket: this.bucket, node: { ...NODE_OPTIONS, ...node }, remembersFrames: false },
      // The checks compare the times of writes with those of restore points.
      clock: { skewMsMax: 0, driftPerMillionMax: 0 },
      onLine: (line) => {
        onLine?.(line)
        this.onLine(line)
      },
    })
    const { scheduler, random } = this.cluster
    this.clock = createSimClock(scheduler)
    this.writes = new UniqueWrites(this.cluster)
    this.live = [...this.cluster.nodes]
    const milvus = new MilvusClient(this.clock, random.fork('latency'), REQUEST_TIMEOUT_MS)
    const admin = { clock: this.clock, milvus, nodes: this.live, onShard: () => {} }
    this.user = new SnapshotUser(admin, random.fork('user'), REQUEST_TIMEOUT_MS)
  }

  get scenario(): Scenario {
    return this.#scenario ?? assert.fail('the cluster has not formed')
  }

  /** Runs the product's node, and shows its committed entries to the writers. */
  readonly program: SimProgram = (
    { makeRaft = (_group, ...rest) => createRaft(...rest), ...world },
    options,
  ) =>
    startNode(
      {
        ...world,
        makeRaft: (group, ...rest) => {
          const raft = makeRaft(group, ...rest)
          const takeReady = raft.takeReady.bind(raft)
          raft.takeReady = () => {
            const ready = takeReady()
            if (this.live.some(({ host }) => host === options.nodeId))
              this.writes.onCommitted(group, ready.committed)
            return ready
          }
          return raft
        },
      },
      options,
    )

  /** Starts the first three nodes before the others, so that they hold the control group and the first data groups. */
  async form(): Promise<void> {
    const { cluster } = this
    const scenario = await startScenarioOn({ ...cluster, nodes: cluster.nodes.slice(0, 3) }, this.program)
    this.#scenario = { ...scenario, cluster }
    this.clusterId = String(cluster.nodes[0]?.running?.status().clusterId)
    for (const node of cluster.nodes.slice(3)) await this.start(node)
  }

  node(host: string): SimNode {
    return this.cluster.nodes.find((node) => node.host === host) ?? assert.fail(`there is no host ${host}`)
  }

  note(event: string): void {
    this.events.push(`${(this.cluster.scheduler.nowMs / 1_000).toFixed(2)} s: ${event}`)
    this.cluster.log.logger('scenario').info(event)
  }

  settle<Value>(what: string, promise: Promise<Value>): Promise<Value> {
    return this.scenario.settle(what, promise, STEP_MS_MAX)
  }

  /** Lets time pass until the condition holds. Fails if a live node has failed meanwhile. */
  until(what: string, condition: () => boolean): Promise<void> {
    const isMet = (): boolean => {
      for (const { host, failure, startFailure } of this.live) {
        const cause = failure ?? startFailure
        if (cause !== null) throw new Error(`${host} failed: ${cause.message}`, { cause })
      }
      return condition()
    }
    return pollUntil(this.cluster, what, isMet, STEP_MS_MAX)
  }

  async start(node: SimNode): Promise<void> {
    node.start(this.program)
    await this.until(`${node.host} serves`, () => node.running !== null)
  }

  /** Sends one command on a new connection. */
  async call(line: string, node: SimNode = this.live[0] as SimNode): Promise<PlainReply> {
    const client = await connectScenarioClient(this.scenario, node)
    return client.call(line).finally(() => client.redis.close())
  }

  /** Changes the placement, and waits until no change or move is left. */
  async place(words: string): Promise<void> {
    const reply = await this.call(`HOLDFAST.PLACEMENT ${words}`)
    assert.match(String(reply), /^\{/, `${words} was refused`)
    await this.cluster.run(100)
    await this.untilSteady()
  }

  /** Waits until no change is in progress, and every group has as many live voters as possible. */
  untilSteady(): Promise<void> {
    const wanted = Math.min(3, this.live.filter(({ changes }) => changes.isGatewayOnly !== true).length)
    const isSteady = ({ running }: SimNode): boolean => {
      const status = running?.status()
      if (status === undefined || status.moves > 0 || status.changes.length > 0) return false
      return status.groups.every(({ leader, replicas }) => {
        const voters = replicas.filter(({ role }) => role === 'voter')
        const areLive = voters.every(({ nodeId }) => this.live.some(({ host }) => host === nodeId))
        return leader !== null && voters.length === wanted && areLive
      })
    }
    return this.until('the cluster has its redundancy and no moves', () => this.live.every(isSteady))
  }

  /** Waits until the archive can restore the present. */
  untilArchived(): Promise<void> {
    const nowMs = this.clock.wallMs()
    return this.until('the archive has a restore point', () =>
      this.live.some(({ running }) => (running?.status().backup?.archive?.restorableUntilMs ?? 0) > nowMs),
    )
  }

  /** Takes a backup, and waits until it is stored. */
  async backUp(options = ''): Promise<void> {
    const count = (): number =>
      this.bucket.names().filter((name) => name.startsWith(manifestObject(''))).length
    const before = count()
    await this.call(`HOLDFAST.BACKUP CREATE ${options}`.trim())
    await this.until('the backup is stored', () => count() > before)
    await this.cluster.run(500)
  }

  /** The `connect()` of an application. */
  connect(hosts: string): Promise<Database> {
    this.#connect ??= attachApplication(this.cluster, () => false)
    return this.#connect(hosts)
  }

  /** Starts the first `count` lost nodes again, before a recovery has fenced them. */
  async bringBack(count: number): Promise<void> {
    this.cluster.network.heal()
    const nodes = this.lost.splice(0, count)
    for (const node of nodes) {
      node.isDeclaredLost = false
      node.start(this.program)
      this.live.push(node)
    }
    await this.until('the nodes serve', () => nodes.every(({ running }) => running !== null))
  }

  /** The live nodes that vote in the group. */
  votersOf(group: number): SimNode[] {
    return this.live.filter(({ replicas }) =>
      replicas.some(
        ({ group: id, raft }) => id === group && raft.membershipAt(raft.lastIndex).voters.includes(raft.id),
      ),
    )
  }

  /** Drops all traffic between the nodes of one side and those of the other. */
  cut(side: readonly SimNode[], otherSide: readonly SimNode[]): void {
    for (const { host } of side)
      for (const other of otherSide) {
        this.cluster.network.block(host, other.host)
        this.cluster.network.block(other.host, host)
      }
  }

  /** Cuts the power of the nodes. Nothing that they have sent arrives later. */
  async lose(nodes: readonly SimNode[]): Promise<void> {
    this.note(`${nodes.map(({ host }) => host).join(' and ')} lose power for good`)
    for (const node of nodes) {
      if (node.isUp) node.crash('nothing', true)
      node.isDeclaredLost = true
      this.live.splice(this.live.indexOf(node), 1)
      this.lost.push(node)
    }
    this.cut(this.lost, this.live)
    await this.cluster.run(SILENCE_MS)
  }

  async plan(options = '', node: SimNode = this.live[0] as SimNode): Promise<RecoverySummary> {
    const reply = await this.call(`HOLDFAST.RECOVER PLAN ${this.#requestWords(options).join(' ')}`, node)
    assert.match(String(reply), /^\{/, 'the plan failed')
    return JSON.parse(String(reply)) as RecoverySummary
  }

  /** Runs the command once. Returns null if the coordinator crashed. */
  async tryRecover(options = '', node: SimNode = this.live[0] as SimNode): Promise<RecoveryProgress | null> {
    const redis = new RedisClient(
      this.cluster.network.attach(`operator-${++this.#calls}`, createSimClock(this.cluster.scheduler)),
    )
    const ask = async (...words: readonly string[]): Promise<string | null> => {
      const reply = await this.settle(
        `HOLDFAST.RECOVER ${words[0]}`,
        redis.call('HOLDFAST.RECOVER', ...words),
      )
      assert(reply.kind !== 'error', JSON.stringify(reply))
      return 'text' in reply ? reply.text : null
    }
    if (!(await this.settle('the operator connects', redis.connect(node.host, REDIS_PORT)))) return null
    await ask('START', this.clusterId, ...this.#requestWords(options))
    for (;;) {
      const progress = JSON.parse((await ask('STATUS')) ?? 'null') as RecoveryProgress | null
      if (progress?.state !== 'running') {
        redis.close()
        this.note(
          `recovery on ${node.host}: ${progress === null ? 'interrupted' : [...progress.steps, progress.error?.message ?? 'done'].join('; ')}`,
        )
        return progress
      }
      await this.cluster.run(POLL_MS)
    }
  }

  /** Runs the command, which must succeed. Returns its steps. */
  async recover(options = '', node: SimNode = this.live[0] as SimNode): Promise<readonly string[]> {
    const progress = await this.tryRecover(options, node)
    assert.equal(progress?.state, 'done', progress?.error?.message ?? 'the coordinator crashed')
    return progress.steps
  }

  /** The live replicas of a group. */
  replicasOf(group: number): SimNode['replicas'] {
    return this.live.flatMap(({ replicas }) => replicas.filter((one) => one.group === (group as GroupId)))
  }

  #requestWords(options: string): readonly string[] {
    return [...(options === '' ? [] : options.split(' ')), 'LOST', ...this.lost.map(({ host }) => host)]
  }
}
