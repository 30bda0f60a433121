/**
 * Checks that a replica recovers while writes continue, at the cost of what it missed. The other simulations hold so little
 * data that a copy is instant, and require convergence only after their writes have stopped.
 *
 * A run loads a group to hundreds of times its log in memory, limits the bandwidth between the nodes, starts steady writes
 * and plays one scenario (recovery-scenarios.ts). Then it reads every key back and compares the replicas' engines.
 */
import assert from 'node:assert/strict'
import { compareEngines } from '../checkers/engine-records.ts'
import { checkDirectories } from '../checkers/leftovers.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { attachApplication } from '../regressions/library/connect-scenario.ts'
import { describeNode } from '../seeds/describe-node.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import { FILE_SCENARIOS } from './file-scenarios.ts'
import { COPY_SCENARIOS, OTHER_SCENARIOS } from './recovery-scenarios.ts'
import {
  BANDWIDTH_BYTES_PER_MS,
  type CopyKind,
  DATA_BYTES,
  DISK_BYTES,
  RecoveryWorld,
  scaledOptions,
} from './recovery-world.ts'
import { SteadyWrites } from './steady-writes.ts'

const SCENARIOS = { ...OTHER_SCENARIOS, ...COPY_SCENARIOS, ...FILE_SCENARIOS }

export type ScenarioName = keyof typeof SCENARIOS
export const SCENARIO_NAMES = Object.keys(SCENARIOS) as readonly ScenarioName[]

/** Only the scenarios that copy an empty replica differ with the kind of copy. */
export function copyKindsOf(name: ScenarioName): readonly CopyKind[] {
  return name in COPY_SCENARIOS ? ['files', 'records'] : ['files']
}

/** Three data nodes and the gateway start at once. The other hosts are spares. */
const FIRST_NODES = 4
const HOSTS = 6
const QUIET_MS_MAX = 5_000
const VALUE_BYTES = [1_024, 2_048, 4_096]

/** Returns the steps and measurements of the run. Throws a report if a check fails. `onLine` receives the nodes' logs. */
export async function runRecovery(
  name: ScenarioName,
  copyKind: CopyKind,
  seed: number,
  onLine: (line: string) => void = () => {},
): Promise<readonly string[]> {
  const random = createSimRandom(seed).fork(name)
  const dataGroups = random.pick([1, 2])
  const valueBytes = random.pick(VALUE_BYTES)
  const cluster = createSimCluster({
    seed: `${name}/${seed}`,
    nodes: HOSTS,
    node: scaledOptions(dataGroups, copyKind),
    remembersFrames: false,
    capacityBytes: () => DISK_BYTES,
    onLine,
  })
  const events = [`data groups: ${dataGroups}; values of about ${valueBytes} bytes`]
  try {
    await failOnUnhandledRejection(cluster.scheduler, async () => {
      const { scenario, writes } = await startCluster(cluster, random, valueBytes)
      const world = new RecoveryWorld(scenario, random, writes, copyKind, events)
      await prepare(scenario, world)
      await SCENARIOS[name](world)
      await verify(scenario, world)
    })
  } catch (cause) {
    const report = [
      `${name} with ${copyKind}, seed ${seed}: ${cause instanceof Error ? cause.message : String(cause)}`,
      ...events,
      ...cluster.nodes.flatMap(describeNode),
      ...cluster.nodes.flatMap(describeFaults),
      `Repeat with: node sim/recovery/main.ts --scenario ${name} --seeds ${seed} --log`,
    ]
    throw new Error(report.join('\n  '), { cause })
  }
  return events
}

function describeFaults({ host, running }: SimNode): string[] {
  const faulty = running?.health().filter(({ state }) => state !== 'healthy') ?? []
  return faulty.map(({ part, state, message }) => `${part} on ${host} is ${state}: ${message}`)
}

async function startCluster(
  cluster: SimCluster,
  random: SimRandom,
  valueBytes: number,
): Promise<{ readonly scenario: Scenario; readonly writes: SteadyWrites }> {
  const nodes = cluster.nodes.slice(0, FIRST_NODES)
  const gateway = nodes.at(-1) as SimNode
  gateway.changes = { isGatewayOnly: true }
  const scenario = { ...(await startScenarioOn({ ...cluster, nodes })), cluster }
  const connect = attachApplication(cluster, () => false)
  const db = await scenario.settle('the application connects', connect(gateway.host))
  const clock = createSimClock(cluster.scheduler)
  return { scenario, writes: new SteadyWrites(db, clock, random.fork('writes'), valueBytes) }
}

async function prepare({ cluster, settle }: Scenario, world: RecoveryWorld): Promise<void> {
  await settle('the data is loaded', world.writes.load(DATA_BYTES))
  await world.expectRedundancy()
  await world.lead(world.random.pick(world.members))
  setBandwidth(cluster, BANDWIDTH_BYTES_PER_MS)
  world.writes.start()
  await cluster.run(world.random.between(200, 1_200))
}

function setBandwidth({ nodes, network }: SimCluster, bandwidthBytesPerMs: number): void {
  for (const from of nodes)
    for (const to of nodes) network.setLink(from.host, to.host, { bandwidthBytesPerMs })
}

async function verify({ cluster, settle }: Scenario, world: RecoveryWorld): Promise<void> {
  const { members, writes } = world
  await world.stopWrites()
  setBandwidth(cluster, Number.POSITIVE_INFINITY)
  await settle('every key is read', writes.verify())
  await world.expectRedundancy()
  // Engines can be compared only at the same index. The control group may still be removing a replica, so wait for it.
  for (let waitedMs = 0; waitedMs < QUIET_MS_MAX && !isQuiet(members); waitedMs += 100) await cluster.run(100)
  // The partition keeps the stopping nodes from committing anything more.
  cluster.network.partition(cluster.nodes.map(({ host }) => [host]))
  for (const member of members) assert.deepEqual(positionsOf(member), positionsOf(members[0] as SimNode))
  await settle('the members stop', Promise.all(members.map(async ({ running }) => running?.stop())))
  await compareEngines({ nodes: members })
  await checkDirectories({ ...cluster, nodes: members })
}

function positionsOf({ replicas }: SimNode): string[] {
  return replicas.map(({ group, raft }) => `${group}:${raft.appliedIndex}`).sort()
}

/** Whether all members have applied the same entries, and none has a further entry in its log. */
function isQuiet(members: readonly SimNode[]): boolean {
  return (
    new Set(members.map((member) => positionsOf(member).join())).size === 1 &&
    members.every(({ replicas }) => replicas.every(({ raft }) => raft.appliedIndex === raft.lastIndex))
  )
}
