/**
 * Bounds what a `connect()` client experiences during a partial failure. The other simulations accept failed calls, and
 * require progress only after their faults have ended, so a client that stalls beside two healthy nodes passes them.
 *
 * A run injects one fault (partial-faults.ts) into a cluster of three data nodes, with the default timeouts on the nodes and the clients. No call
 * may fail or wait longer than `CALL_MS_MAX`, during the fault or after its repair. In a control run, no leader may change and no
 * node may become unready or be ejected.
 */
import assert from 'node:assert/strict'
import type { Emit } from '../../src/client/host-pool.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { leaderOf } from '../cluster/scenario-client.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createSimObjectStore } from '../object-store/object-store.ts'
import { attachApplication } from '../regressions/library/connect-scenario.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import { CONTROLS, FAULTS, type FaultName, type FaultSite, SLOW_SYNC_MS } from './partial-faults.ts'
import { type Experience, STALLED_PUBLISH, TimedApplication } from './timed-application.ts'

const CALL_MS_MAX = 500
/** A subscription and a publish in flight wait out the client's grace period, and the key calls behind that publish wait too. */
const GRACE_MS_MAX = 2_000
/** For a busy cluster, and for a client whose only node has silent peer connections, which that node notices by its pings. */
const NO_CHOICE_MS_MAX = 2_000
/**
 * A gateway without replicas gets its replies from the leader, which applies only what it has synced. It therefore waits until a
 * leader with a slow disk has told that from a latency spike (src/replica/health/disk-watch.ts), and has stepped down.
 */
const STEP_DOWN_MS_MAX = 1_000
const SLOW_DISK_FAULTS: ReadonlySet<FaultName> = new Set(['slowSyncs', 'hungSyncs', 'hungDisk'])
/** If all disks are slow, a call waits for several syncs in turn, and for the earlier calls of its handle. */
const SLOW_DISKS_WAIT_MS_MAX = 20 * SLOW_SYNC_MS
/** Long enough for the peers to close their connections to a silent node, and for the leadership balancer to run twice. */
const FAULT_MS = 5_000
const RECOVERY_MS = 1_500
const FINISH_MS = 120_000
const SAMPLE_MS = 100
const DATA_NODES = 3
const BUSY_CALLERS = 6
const HOUR_MS = 3_600_000
const BACKUP = {
  to: 'sim://objects',
  intervalMs: HOUR_MS,
  keepMs: HOUR_MS,
  verifies: 'new',
  key: null,
  archive: { intervalMs: 1_000 },
} as const
export const ARCHIVED_GROUPS = { dataGroups: 2, backup: BACKUP }

const INJECTORS = { ...FAULTS, ...CONTROLS }
export const FAULT_NAMES = Object.keys(INJECTORS) as readonly FaultName[]
/** What the faulty node leads: the first data group, the control group, or nothing. */
export const ROLES = ['leader', 'control', 'follower'] as const
const LAYOUTS = 4
export const COMBINATIONS = FAULT_NAMES.length * ROLES.length * LAYOUTS

export type AvailabilityPlan = {
  readonly seed: number
  readonly fault: FaultName
  readonly role: (typeof ROLES)[number]
  /** Whether the cluster has a log archive and a second data group. */
  readonly hasArchive: boolean
  /** Whether a fourth node without data replicas serves the application that has one address. */
  readonly hasGateway: boolean
  readonly faultMs: number
}

/** Consecutive seeds go through all faults. Each fault meets every role and layout within `COMBINATIONS` seeds. */
export function planAvailability(seed: number): AvailabilityPlan {
  const at = seed % FAULT_NAMES.length
  const variant = Math.floor(seed / FAULT_NAMES.length) + at
  return {
    seed,
    fault: FAULT_NAMES[at] as FaultName,
    role: ROLES[variant % ROLES.length] as AvailabilityPlan['role'],
    hasArchive: variant % 2 === 1,
    hasGateway: variant % LAYOUTS >= 2,
    faultMs: FAULT_MS,
  }
}

export async function runAvailability(seed: number, changes: Partial<AvailabilityPlan> = {}): Promise<void> {
  const plan = { ...planAvailability(seed), ...changes }
  const violations = violationsOf(plan, await measureAvailability(plan))
  assert(violations.length === 0, `${plan.fault} on the ${plan.role} node: ${violations.join('; ')}`)
}

function limitOf({ fault, hasGateway }: AvailabilityPlan, call: string): number {
  if (fault === 'allDisksSlow') return SLOW_DISKS_WAIT_MS_MAX
  const hasOneAddress = call.includes('oneAddress')
  if (fault === 'busyCluster' || (hasOneAddress && fault === 'silentPeerConnections')) return NO_CHOICE_MS_MAX
  if (call.includes('subscription') || call.endsWith(STALLED_PUBLISH)) return GRACE_MS_MAX
  const callMsMax =
    hasOneAddress && hasGateway && SLOW_DISK_FAULTS.has(fault) ? STEP_DOWN_MS_MAX : CALL_MS_MAX
  // The start of a job spans a call of the sender and one of the worker.
  return call.endsWith('job start') ? 2 * callMsMax : callMsMax
}

/** The longest wait of the calls that `CALL_MS_MAX` bounds, or else of all. */
export function longestWait(plan: AvailabilityPlan, { waitsMs }: Experience): readonly [string, number] {
  const bounded = [...waitsMs].filter(([call]) => limitOf(plan, call) === CALL_MS_MAX)
  return (bounded.length > 0 ? bounded : [...waitsMs]).reduce((left, right) =>
    right[1] > left[1] ? right : left,
  )
}

export function violationsOf(plan: AvailabilityPlan, { waitsMs, failures }: Experience): string[] {
  const late = [...waitsMs]
    .filter(([call, waitMs]) => waitMs > limitOf(plan, call))
    .sort((left, right) => right[1] - left[1])
  return [...new Set(failures), ...late.map(([call, waitMs]) => `${call} waited ${waitMs} ms`)]
}

/** Throws if a write was lost or applied twice. `onLine` receives the log. */
export async function measureAvailability(
  plan: AvailabilityPlan,
  onLine: (line: string) => void = () => {},
): Promise<Experience> {
  const { seed, fault, hasArchive } = plan
  const layout = hasArchive && { bucket: createSimObjectStore(), node: ARCHIVED_GROUPS }
  const nodes = DATA_NODES + Number(plan.hasGateway)
  const cluster = createSimCluster({ seed, nodes, remembersFrames: false, onLine, ...layout })
  for (const gateway of cluster.nodes.slice(DATA_NODES)) gateway.changes = { isGatewayOnly: true }
  const scenario = await startScenarioOn(cluster)
  const { settle } = scenario
  return failOnUnhandledRejection(cluster.scheduler, async () => {
    const experience: Experience = { waitsMs: new Map(), failures: [] }
    const site = await chooseSite(scenario, plan)
    const applications = await settle('the applications connect', connectAll(site, fault, experience))
    for (const application of applications) application.start(fault === 'busyCluster' ? BUSY_CALLERS : 1)
    await cluster.run(300 + cluster.random.next() * 1_000)
    cluster.log.logger(site.victim.host).info('injecting a fault', { fault, peer: site.peer.host })
    const repair = INJECTORS[fault](site)
    const run = (forMs: number): Promise<void> =>
      fault in CONTROLS ? runStable(cluster, forMs, experience) : cluster.run(forMs)
    await run(plan.faultMs)
    repair?.()
    await run(RECOVERY_MS)
    await settle('the calls and jobs end', Promise.all(applications.map((one) => one.finish())), FINISH_MS)
    for (const { failure } of cluster.nodes) assert.ifError(failure)
    return experience
  })
}

/** Gives each node one of the `ROLES`. In some runs, a faulty data leader leads the control group too. */
async function chooseSite(scenario: Scenario, plan: AvailabilityPlan): Promise<FaultSite> {
  const { cluster } = scenario
  const random = createSimRandom(plan.seed).fork('site')
  const [leader, control, follower] = random.shuffle(cluster.nodes.slice(0, DATA_NODES)) as [
    SimNode,
    SimNode,
    SimNode,
  ]
  await moveLeader(scenario, 0, plan.role === 'leader' && random.chance(0.5) ? leader : control)
  await moveLeader(scenario, 1, leader)
  if (plan.hasArchive) await moveLeader(scenario, 2, control)
  const victim = { leader, control, follower }[plan.role]
  const peer = random.pick(cluster.nodes.slice(0, DATA_NODES).filter((node) => node !== victim))
  return { cluster, victim, peer, forMs: plan.faultMs }
}

export async function moveLeader(scenario: Scenario, group: number, to: SimNode): Promise<void> {
  const raftOn = ({ replicas }: SimNode) => replicas.find((replica) => replica.group === group)?.raft
  const target = raftOn(to)
  assert(target !== undefined)
  raftOn(leaderOf(scenario, group))?.transferLeadership(target.id)
  await scenario.cluster.runUntil('the leader moves', () => target.role === 'leader', 1_000)
}

/**
 * Connects two applications that list all nodes, and one with a single address. That address is a healthy node's, except
 * that a new connection cures a silent one, so the victim must do.
 */
async function connectAll(
  { cluster, victim, peer }: FaultSite,
  fault: FaultName,
  experience: Experience,
): Promise<TimedApplication[]> {
  const healthy = cluster.nodes.find((node) => node !== victim && node !== peer) as SimNode
  const lists = {
    victimFirst: [victim, peer, healthy],
    victimLast: [peer, healthy, victim],
    oneAddress: [
      fault === 'silentClientConnections' || fault === 'silentPeerConnections'
        ? victim
        : (cluster.nodes[DATA_NODES] ?? healthy),
    ],
  }
  const emit: Emit = (name, event) => {
    const { host } = event
    cluster.log
      .logger('application')
      .info(name, { host, operation: 'operation' in event ? event.operation : '' })
    if (name === 'eject' && fault in CONTROLS) experience.failures.push(`a client ejected ${host}`)
  }
  const connect = attachApplication(cluster, () => false, [], undefined, emit)
  const world = { clock: createSimClock(cluster.scheduler), random: cluster.random.fork('calls'), experience }
  return Promise.all(
    Object.entries(lists).map(async ([name, nodes]) => {
      const application = new TimedApplication(
        world,
        name,
        await connect(nodes.map(({ host }) => host).join()),
      )
      await application.prepare(Object.keys(lists))
      return application
    }),
  )
}

/** Lets time pass, and records a failure if a group holds an election or a node becomes unready. */
async function runStable(cluster: SimCluster, forMs: number, { failures }: Experience): Promise<void> {
  const terms = (): string =>
    cluster.nodes.flatMap(({ replicas }) => replicas.map(({ raft }) => raft.term)).join()
  const before = terms()
  for (let passedMs = 0; passedMs < forMs; passedMs += SAMPLE_MS) {
    await cluster.run(SAMPLE_MS)
    for (const { host, running } of cluster.nodes)
      for (const { reason } of running?.status().unreadyReplicas ?? [])
        failures.push(`${host} is unready: ${reason}`)
  }
  if (terms() !== before) failures.push('a leader changed')
}
