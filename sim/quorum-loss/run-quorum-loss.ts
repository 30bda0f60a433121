/**
 * Loses the quorum of some groups on three to seven nodes, and recovers with HOLDFAST.RECOVER.
 *
 * Writes, backups, slot moves, replica moves and a restore job are under way, and some survivors lag. Live nodes crash during the
 * recovery, and the lost nodes return with their data. loss-checks.ts has the checks.
 */
import assert from 'node:assert/strict'
import { SLOT_COUNT } from '../../src/base/ids.ts'
import { BALANCE_DEFAULTS } from '../../src/server/placement/balance/balance-options.ts'
import type { RecoverySummary } from '../../src/server/placement/quorum-loss/quorum-recovery-summary.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { describeNode } from '../seeds/describe-node.ts'
import type { ModelSnapshot } from '../workloads/snapshot-user.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import {
  checkBackups,
  checkEngines,
  checkLostNodesStop,
  checkWrites,
  findWritesAtRisk,
} from './loss-checks.ts'
import { LossWorld, SILENCE_MS } from './loss-world.ts'

/** `refused`: slots had moved to a group whose survivor has not received them, or that a backup predates. */
export type LossOutcome = 'recovered' | 'refused' | 'kept its quorum'

const COMMANDS_MAX = 8
const OPTIONS = 'FROMBACKUP'
const RECOVERY_LINE = /recovery from quorum loss|recovered a group/

/** Throws a report if a check fails. `onLine` receives the nodes' logs. */
export async function runQuorumLoss(
  seed: number,
  onLine: (line: string) => void = () => {},
): Promise<{ readonly outcome: LossOutcome; readonly events: readonly string[] }> {
  const random = createSimRandom(seed).fork('quorum loss')
  const [nodes, dataGroups] = [random.between(3, 7), random.between(1, 2)]
  const balance = { ...BALANCE_DEFAULTS, mode: random.pick(['off', 'full'] as const), intervalMs: 500 }
  const world = new LossWorld({ seed: `quorum-loss/${seed}`, nodes, node: { dataGroups, balance }, onLine })
  world.note(`${nodes} nodes, ${dataGroups} initial data groups, balancing ${balance.mode}`)
  try {
    let outcome: LossOutcome = 'recovered'
    await failOnUnhandledRejection(world.cluster.scheduler, async () => {
      outcome = await play(world, random, dataGroups)
    })
    return { outcome, events: world.events }
  } catch (cause) {
    const report = [
      `quorum loss, seed ${seed}: ${cause instanceof Error ? cause.message : String(cause)}`,
      ...world.events,
      ...world.live.flatMap(describeNode),
      `Repeat with: node sim/quorum-loss/main.ts --seeds ${seed} --log`,
    ]
    throw new Error(report.join('\n  '), { cause })
  }
}

async function play(world: LossWorld, random: SimRandom, dataGroups: number): Promise<LossOutcome> {
  const snapshot = await prepare(world, random, dataGroups + 1)
  await loseUnderWay(world, random, dataGroups + 1, snapshot)
  const plan = await world.plan(OPTIONS, random.pick(world.live))
  world.note(`plan: ${describePlan(plan)}`)
  // The control group may have lost the restore job, whose rows then belong to no table.
  const unlisted = plan.refusals.flatMap(
    ({ reason }) => /^table (\d+) is not in the catalog/.exec(reason)?.[1] ?? [],
  )
  if (plan.refusals.length > unlisted.length) {
    for (const { reason } of plan.refusals) assert.match(reason, /no surviving replica has received them/)
    return 'refused'
  }
  if (plan.groups.length === 0) return 'kept its quorum'
  const atRisk = findWritesAtRisk(world, plan)
  const steps = await recoverThroughCrashes(
    world,
    random,
    plan,
    [...unlisted.map((id) => `ACCEPTLOSS ${id}`), OPTIONS].join(' '),
  )
  if (steps === null) return 'refused'
  const recoveredMs = world.clock.wallMs()
  const hasRivals = await bringBackLostNodes(world, random)
  await world.cluster.run(1_000)
  await world.settle('the writers stop', world.writes.stop())
  const present = await checkWrites(world, atRisk)
  world.note(
    `${[...atRisk].filter((key) => !present.has(key)).length} of ${world.writes.all.size} writes are lost`,
  )
  await world.settle('the tables are read', checkTables(world, snapshot, steps))
  await checkBackups(world, present, recoveredMs, hasRivals)
  await checkEngines(world, dataGroups)
  return 'recovered'
}

/** Adds a group with slots, a table and its snapshot, and waits until the archive has all of it. */
async function prepare(world: LossWorld, random: SimRandom, addedGroup: number): Promise<ModelSnapshot> {
  const { user } = world
  await world.form()
  await world.place('ADDGROUP')
  world.writes.start(() => world.live)
  if (random.chance(0.8)) await world.place(`MOVE 0 ${random.between(500, 3_000)} ${addedGroup}`)
  await world.settle('a table', user.createCollection(3))
  for (let count = 0; count < 6; count++) await world.settle('rows', user.insert())
  const snapshot = await world.settle('a snapshot', user.snapshot())
  await world.cluster.run(1_000)
  await world.untilArchived()
  return snapshot
}

async function loseUnderWay(
  world: LossWorld,
  random: SimRandom,
  groups: number,
  snapshot: ModelSnapshot,
): Promise<void> {
  const { cluster, live } = world
  const voters = random.shuffle(world.votersOf(random.between(0, groups)))
  const doomed = voters.slice(0, live.length > 3 && random.chance(0.25) ? 3 : 2)
  const others = live.filter((node) => !doomed.includes(node))
  if (others.length > 2 && random.chance(0.2)) doomed.push(...others.splice(random.below(others.length), 1))
  const gateway = random.pick(doomed)
  const actions: (() => Promise<void> | void)[] = [
    () => {
      const lagging = random.shuffle(others).slice(0, random.between(1, others.length))
      const [from, isOneWay] = [
        random.shuffle(doomed).slice(0, random.between(1, doomed.length)),
        random.chance(0.3),
      ]
      world.note(
        `${lagging.map(({ host }) => host).join()} no longer hear ${from.map(({ host }) => host).join()}`,
      )
      if (!isOneWay) world.cut(lagging, from)
      for (const { host } of from) for (const node of lagging) cluster.network.block(host, node.host)
    },
    async () => {
      // Each move has its own slots: a group that lags behind a move there and back returns to its older copy.
      const first = random.between(4_000, SLOT_COUNT - 4_000)
      const words = `MOVE ${first} ${first + random.between(1, 3_000)} ${random.between(1, groups)}`
      world.note(words)
      const client = await world.scenario.client(gateway)
      void client.call('HOLDFAST.PLACEMENT', ...words.split(' '))
    },
    () => {
      world.note('a restore job starts')
      const target = { database: 'default', collection: 'restored' }
      void world.user.attempt((api) => api.restore({ kind: 'snapshot', ...snapshot.ref }, target))
    },
    async () => {
      world.note('a backup starts')
      void (await world.scenario.client(random.pick(live))).call('HOLDFAST.BACKUP', 'CREATE')
    },
  ]
  for (const action of random.shuffle(actions)) {
    if (random.chance(0.25)) continue
    await action()
    await cluster.run(random.pick([10, 40, 150, 600]) * random.next())
  }
  await world.lose(doomed)
  cluster.network.healBetween((from, to) => !doomed.some(({ host }) => host === from || host === to))
  await cluster.run(500)
}

/** Repeats the command until it succeeds, and returns the steps of all its runs. Null if it refuses a restored group's slots. */
async function recoverThroughCrashes(
  world: LossWorld,
  random: SimRandom,
  plan: RecoverySummary,
  options: string,
): Promise<readonly string[] | null> {
  const { cluster, live } = world
  const steps: string[] = []
  let crashes = random.pick([0, 1, 1, 2])
  let linesUntilCrash = random.between(1, live.length + 6)
  const crashSoon = (node: SimNode): void =>
    void world.clock.setTimer(random.pick([0, 0.2, 2]), () => {
      if (!node.isUp) return
      world.note(`${node.host} crashes`)
      node.crash('reset', random.chance(0.7))
      world.clock.setTimer(random.between(50, 1_500), () => node.start(world.program))
    })
  world.onLine = (line) => {
    if (crashes === 0 || !RECOVERY_LINE.test(line) || --linesUntilCrash > 0) return
    crashes -= 1
    linesUntilCrash = random.between(1, live.length + 6)
    const author = live.find(({ host }) => line.includes(` ${host} `))
    crashSoon(author !== undefined && random.chance(0.7) ? author : random.pick(live))
  }
  for (let commands = 1; ; commands++) {
    const progress = await world.tryRecover(options, random.pick(live))
    steps.push(...(progress?.steps ?? []))
    if (progress?.state === 'done') break
    const isRestoring = plan.groups.some(({ backup }) => backup !== null)
    if (isRestoring && progress?.error?.message.includes('no surviving replica has received them')) {
      assert.match(progress.error.hint, /Nothing was changed/)
      return null
    }
    assert(commands < COMMANDS_MAX, 'the recovery does not succeed')
    await cluster.run(SILENCE_MS)
  }
  crashes = 0
  await cluster.run(10)
  await world.until('the crashed nodes serve', () => live.every(({ running }) => running !== null))
  return steps
}

/** Returns true if the lost nodes have run by themselves before they reached the others. */
async function bringBackLostNodes(world: LossWorld, random: SimRandom): Promise<boolean> {
  const isApart = random.chance(0.4)
  world.note(`the lost nodes return${isApart ? ', at first without reaching the others' : ''}`)
  if (!isApart) world.cluster.network.heal()
  for (const node of world.lost) node.start(world.program)
  if (isApart) await world.cluster.run(3_000)
  world.cluster.network.heal()
  await checkLostNodesStop(world)
  return isApart
}

/** The source table was complete on every replica and in the archive. A restore job must have failed, or copied every row. */
async function checkTables(
  { user }: LossWorld,
  snapshot: ModelSnapshot,
  steps: readonly string[],
): Promise<void> {
  await user.checkRows(user.collection, snapshot.rows)
  if (steps.some((step) => step.includes('has lost a part of its restore'))) return
  for (const { id } of await user.insist((api) => api.jobs())) await user.checkRestore(id, snapshot)
}

function describePlan({ groups, refusals }: RecoverySummary): string {
  const lost = groups.map(({ group, survivor }) => `group ${group} from ${survivor?.nodeId ?? 'a backup'}`)
  return [...lost, ...refusals.map(({ reason }) => reason)].join(', ') || 'nothing'
}
