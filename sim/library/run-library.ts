/**
 * A short simulation of the `connect()` workloads alone, on three nodes with one or two data groups. Faults follow each other closely,
 * and one outage in each run outlasts the gateway's timeout or also the client's deadline.
 */

import assert from 'node:assert/strict'
import { DEFAULT_GROUP_OPTIONS } from '../../src/replica/common/group-options.ts'
import { slotOf } from '../../src/state/keys/slot.ts'
import { stopAndCheckOutbox } from '../checkers/outbox-records.ts'
import { type Scenario, startScenario } from '../cluster/scenario.ts'
import { REDIS_PORT, type SimNode } from '../cluster/sim-node.ts'
import { sendPlacement } from '../regressions/cluster/operator.ts'
import { SlotOperator } from '../workloads/slot-operator.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import {
  type Focus,
  LIBRARY_PROCEDURES,
  LIBRARY_VERIFY_MS,
  LibraryClients,
  type LibraryCounts,
} from './library-clients.ts'
import { TENANT_BUCKETS } from './sharded-tables.ts'

const QUIET_MS_MAX = 700
const SHORT_FAULT_MS_MAX = 1_500
const RESET_PAUSE_MS_MAX = 100
const MOVE_PAUSE_MS_MAX = 200
const OUTAGES_MS = [10_500, 12_000, 17_000]
const RESTART_MS = 30_000
/** The time from a node's stop to the exit of its process, in which its last packets arrive. */
const EXIT_MS = 50
const UNCACHED_STORE = { ...DEFAULT_GROUP_OPTIONS.store, flushRecords: 10, cacheBytes: 0 }

type Nodes = Scenario & { readonly random: SimRandom }
type Run = Nodes & {
  readonly clients: LibraryClients
  readonly keys: readonly string[]
}
type Fault = (run: Run, forMs: number) => Promise<void>

export async function runLibrary(
  seed: number,
  focus?: Focus,
): Promise<{ counts: LibraryCounts; traceHash: string }> {
  const random = createSimRandom(seed).fork('library')
  const groupOptions = random.chance(0.3) ? { store: UNCACHED_STORE } : {}
  const scenario = await startScenario({
    seed,
    nodes: 3,
    node: { dataGroups: random.pick([1, 2, 2]), heartbeatMs: 100, electionTimeoutMs: 400, groupOptions },
    clock: { skewMsMax: random.pick([0, 100]), driftPerMillionMax: 50 },
    remembersFrames: false,
    procedures: LIBRARY_PROCEDURES,
  })
  const { cluster, settle } = scenario
  return failOnUnhandledRejection(cluster.scheduler, async () => {
    const keys: string[] = []
    const clients = new LibraryClients(
      {
        cluster,
        pace: 1,
        leaseMs: 600,
        onKey: (key) => keys.push(key),
        hasLanguages: true,
        changesNames: true,
        hasLargeReplies: random.chance(0.4),
      },
      focus,
    )
    const run = { ...scenario, random, clients, keys }
    const operator = focus === 'buckets' ? await startBucketMoves(run) : null
    const outage: Fault = () => random.pick(OUTAGES)(run, random.pick(OUTAGES_MS))
    for (const fault of [...random.shuffle([outage, ...FAULTS]), random.pick(FAULTS)]) {
      await cluster.run(random.next() * QUIET_MS_MAX)
      await fault(run, random.next() * SHORT_FAULT_MS_MAX)
    }
    operator?.stop()
    clients.stop()
    const counts = await settle('the library calls end', clients.verify(), LIBRARY_VERIFY_MS)
    for (const { failure } of cluster.nodes) assert.ifError(failure)
    if (focus === 'buckets') await settle('the nodes stop', stopAndCheckOutbox(cluster), RESTART_MS)
    return { counts, traceHash: cluster.scheduler.traceHash() }
  })
}

/** Adds a group, and moves the tenants' buckets throughout the faults. */
async function startBucketMoves({ cluster }: Run): Promise<SlotOperator> {
  await sendPlacement(cluster, ['ADDGROUP'])
  const clock = createSimClock(cluster.scheduler)
  const world = {
    place: (name: string) => ({ clock, network: cluster.network.attach(name, clock) }),
    servers: cluster.nodes.map(({ host }) => ({ host, port: REDIS_PORT })),
  }
  const workload = {
    pauseMsMax: MOVE_PAUSE_MS_MAX,
    keys: [],
    buckets: TENANT_BUCKETS,
    removalsUntilMs: 0,
    expectRemoval: () => {},
    causeUnknownOutcomes: () => {},
  }
  return new SlotOperator(world, workload, cluster.random.fork('operator'))
}

const OUTAGES: readonly Fault[] = [
  (run, forMs) => isolate(run, run.cluster.nodes, forMs),
  (run, forMs) => crash(run, run.cluster.nodes, forMs),
  (run, forMs) => crash(run, allExceptLeader(run), forMs),
  (run, forMs) => freeze(run, allExceptLeader(run), forMs),
]

export const NODE_FAULTS: readonly ((run: Nodes, forMs: number) => Promise<void>)[] = [
  (run, forMs) => crash(run, [pickLeader(run)], forMs),
  (run, forMs) => isolate(run, [pickLeader(run)], forMs),
  (run, forMs) => freeze(run, [run.random.pick(run.cluster.nodes)], 2 * forMs),
]

const FAULTS: readonly Fault[] = [...NODE_FAULTS, stopGracefully, moveSlots, resetPeers]

/** The leader of a random group, or any node if there is none. */
function pickLeader({ cluster: { nodes }, random }: Nodes): SimNode {
  const leaders = nodes.flatMap((node) =>
    node.replicas.filter(({ id, raft }) => raft.leader === id).map(() => node),
  )
  return random.pick(leaders.length === 0 ? nodes : leaders)
}

function allExceptLeader(run: Run): readonly SimNode[] {
  const leader = pickLeader(run)
  return run.cluster.nodes.filter((node) => node !== leader)
}

async function crash({ cluster, random }: Nodes, nodes: readonly SimNode[], forMs: number): Promise<void> {
  for (const node of nodes) {
    assert.ifError(node.failure)
    node.crash(random.pick(['close', 'reset', 'nothing'] as const), random.chance(0.5))
  }
  await cluster.run(forMs)
  for (const node of nodes) node.start()
  await cluster.runUntil(
    'the nodes restart',
    () => nodes.every(({ running }) => running !== null),
    RESTART_MS,
  )
}

/** Cuts each of `nodes` off from its peers, but not from the clients. */
async function isolate({ cluster }: Nodes, nodes: readonly SimNode[], forMs: number): Promise<void> {
  const others = cluster.nodes.filter((node) => !nodes.includes(node)).map(({ host }) => host)
  cluster.network.partition([others, ...nodes.map(({ host }) => [host])])
  await cluster.run(forMs)
  cluster.network.heal()
}

async function freeze({ cluster }: Nodes, nodes: readonly SimNode[], forMs: number): Promise<void> {
  for (const { clock } of nodes) clock?.freeze()
  await cluster.run(forMs)
  for (const { clock } of nodes) clock?.thaw()
}

/** Stalls and resets peer connections, so that gateways retry the commands in flight. */
async function resetPeers({ cluster, random }: Run, forMs: number): Promise<void> {
  const { network, scheduler, nodes } = cluster
  for (const endMs = scheduler.nowMs + forMs; scheduler.nowMs < endMs;) {
    const [from, to] = random.shuffle(nodes.map(({ host }) => host)) as [string, string]
    network.block(from, to)
    await cluster.run(random.next() * RESET_PAUSE_MS_MAX)
    network.reset(from, to)
    network.unblock(from, to)
  }
}

async function stopGracefully(run: Run): Promise<void> {
  const node = run.random.pick(run.cluster.nodes)
  const stop = async (): Promise<void> => node.running?.stop()
  await run.settle('the node stops', run.clients.stopUnderLoad(node, () => void stop()).then(stop))
  await run.cluster.run(EXIT_MS)
  await crash(run, [node], 0)
}

async function moveSlots({ cluster, random, keys }: Run): Promise<void> {
  for (const key of keys) {
    const slot = String(slotOf(key))
    await sendPlacement(cluster, ['MOVE', slot, slot, random.pick(['1', '2'])])
  }
}
