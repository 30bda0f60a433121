/**
 * `holdfast drill quorum-loss`: six nodes hold two data groups, and two nodes of the first group die. They are also voters of the
 * control group. The drill recovers both with `holdfast cluster recover`, while a client of the second group keeps working.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from '../api/api.ts'
import { SLOT_COUNT } from '../base/ids.ts'
import { slotOf } from '../base/key-slot.ts'
import type { CommandContext } from '../cli-support/command-context.ts'
import { connectDatabase } from '../library/remote/connect.ts'
import { watchHost } from './busy-host.ts'
import { Callers, CheckedCounter, sumAudits } from './callers.ts'
import { DrillCluster, type DrillNode, makeDrillDirectory } from './drill-cluster.ts'
import type { Audit, FaultDrillFlags } from './drill-plan.ts'
import type { TimelineEntry } from './rehearsal.ts'
import { exitCodeOf } from './run-drill.ts'
import {
  conclude,
  type Outcome,
  printerOf,
  renderEntry,
  renderVerdict,
  reportResults,
} from './run-fault-drills.ts'

const NODES = 6
const LOST_GROUP = 1
const HEALTHY_GROUP = 2
const FIRST_HEALTHY_SLOT = SLOT_COUNT / 2
const CALLERS = 4
const POLL_MS = 50
/** How long the groups stay without a quorum before the operator acts. */
const OUTAGE_MS = 2_000
/** The lost group must serve within this time of the command. */
const RECOVERY_MS_MAX = 30_000

/** `recoveryMs` lasts from the start of the command until the lost group has answered a write. */
type QuorumLossOutcome = Outcome & { readonly recoveryMs?: number; readonly writesLostByRecovery?: number }
type Note = (kind: TimelineEntry['kind'], text: string) => void

export function runQuorumLossDrill(flags: FaultDrillFlags, context: CommandContext): Promise<number> {
  const print = printerOf(flags, context)
  return exitCodeOf(context, async (interrupt) => {
    print('quorum-loss: six nodes and two groups under load (two real SIGKILLs)')
    const start = { startMs: performance.now(), describeHost: watchHost() }
    const cluster = new DrillCluster(makeDrillDirectory(), interrupt)
    const outcome = await cluster.use(() => rehearse(cluster, (entry) => print(renderEntry(entry))))
    const result = { drill: 'quorum-loss', ...outcome, ...conclude(outcome, flags.maxPause, start) }
    print(renderVerdict(result))
    return reportResults([result], flags, context)
  })
}

/** Callers that increment counters in the slots of one group, through a handle that lists every node. */
class GroupLoad {
  readonly callers = new Callers()
  readonly #db: Database
  readonly #counters = new Map<string, CheckedCounter>()

  constructor(db: Database, group: number) {
    this.#db = db
    for (let number = 0; this.#counters.size < CALLERS; number++) {
      const [key, counter] = [`counter:${number}`, new CheckedCounter()]
      if ((slotOf(key) < FIRST_HEALTHY_SLOT ? LOST_GROUP : HEALTHY_GROUP) !== group) continue
      this.#counters.set(key, counter)
      const increment = async (): Promise<number> => Number(await db.keys.command('INCR', key))
      this.callers.add(() => this.callers.time('increment', () => counter.increment(increment)))
    }
  }

  async audit(): Promise<Audit> {
    const audits: Audit[] = []
    for (const [key, counter] of this.#counters)
      audits.push(counter.audit(Number(await this.#db.keys.get(key))))
    return sumAudits(audits)
  }

  close(): Promise<void> {
    this.callers.close()
    return this.#db.close()
  }
}

async function rehearse(
  cluster: DrillCluster,
  print: (entry: TimelineEntry) => void,
): Promise<QuorumLossOutcome> {
  await formCluster(cluster)
  const healthy = new GroupLoad(await connectDatabase(cluster.url(), {}), HEALTHY_GROUP)
  const affected = new GroupLoad(await connectDatabase(cluster.url(), {}), LOST_GROUP)
  const timeline: TimelineEntry[] = []
  let faultMs: number | null = null
  const note: Note = (kind, text) => {
    faultMs ??= performance.now()
    timeline.push({ atMs: Math.round(performance.now() - faultMs), kind, text })
    print(timeline.at(-1) as TimelineEntry)
  }
  try {
    for (const { callers } of [healthy, affected]) {
      await cluster.until('calls to succeed before the fault', POLL_MS, callers.expectRounds(10))
      callers.resetPauses()
    }
    const recoveryMs = await loseAndRecover(cluster, affected, note)
    for (const { callers } of [healthy, affected])
      await cluster.until('the last calls', POLL_MS, callers.drain())
    const { lostWrites: writesLostByRecovery, doubledWrites } = await affected.audit()
    note(
      'calls',
      `group ${LOST_GROUP} lost ${writesLostByRecovery} writes that its survivor had not received`,
    )
    const failures = [
      ...(recoveryMs > RECOVERY_MS_MAX ? [`the recovery took more than ${RECOVERY_MS_MAX / 1_000} s`] : []),
      ...(doubledWrites > 0 ? [`group ${LOST_GROUP} applied writes twice`] : []),
    ]
    return {
      ...healthy.callers.close(),
      ...(await healthy.audit()),
      recoveryMs,
      writesLostByRecovery,
      failures,
      timeline,
    }
  } catch (error) {
    return { ...healthy.callers.close(), failures: [(error as Error).message], timeline }
  } finally {
    await Promise.all([healthy.close(), affected.close()])
  }
}

/** The first three nodes hold the control group and the first data group. The second one goes to the other three. */
async function formCluster(cluster: DrillCluster): Promise<void> {
  await cluster.bootstrap(NODES / 2, 0)
  const added: DrillNode[] = []
  while (added.length < NODES / 2) added.push(await cluster.addNode(false))
  await Promise.all(added.map((node) => cluster.start(node)))
  const first = cluster.nodes[0] as DrillNode
  await cluster.until('the new nodes to be connected', POLL_MS, async () => {
    const { nodes } = await cluster.status(first)
    return nodes.filter(({ link }) => link === undefined).length === NODES
  })
  const target = ['--data-dir', first.directory, '--wait']
  await cluster.command(['cluster', 'add-group', ...target])
  await cluster.command([
    'cluster',
    'move',
    `${FIRST_HEALTHY_SLOT}-${SLOT_COUNT - 1}`,
    String(HEALTHY_GROUP),
    ...target,
  ])
}

/** Returns the time from the start of the command until the lost group has answered every caller. */
async function loseAndRecover(cluster: DrillCluster, affected: GroupLoad, note: Note): Promise<number> {
  const [first, second, survivor] = cluster.nodes as [DrillNode, DrillNode, DrillNode]
  const { clusterId } = await cluster.status(survivor)
  note(
    'fault',
    `${first.id} and ${second.id} are killed, so the control group and group ${LOST_GROUP} have no quorum`,
  )
  await Promise.all([first, second].map((node) => cluster.stop(node, 'SIGKILL')))
  await sleep(OUTAGE_MS)
  const words = ['cluster', 'recover', '--lost', `${first.id},${second.id}`, '--cluster', String(clusterId)]
  note('repair', `holdfast ${words.join(' ')}`)
  const startMs = performance.now()
  const hasServed = affected.callers.expectRounds(1)
  await cluster.command([...words, '--data-dir', survivor.directory])
  await cluster.until(`group ${LOST_GROUP} to serve`, POLL_MS, hasServed)
  const recoveryMs = Math.round(performance.now() - startMs)
  note('healed', `group ${LOST_GROUP} serves ${(recoveryMs / 1_000).toFixed(1)} s after the command began`)
  await cluster.until('every group to have three voters', POLL_MS, async () => {
    const { groups } = await cluster.status(survivor)
    return groups.every(({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3)
  })
  note('healed', 'every group has three voters again')
  note('fault', `${first.id} and ${second.id} return with their data`)
  for (const node of [first, second]) {
    const refusal = await cluster.start(node).then(
      () => '',
      (error: { readonly hint: string }) => error.hint,
    )
    assert(refusal.includes('declared lost'), `${node.id} has not refused to start`)
    note('healed', `${node.id} stops, because it was declared lost`)
  }
  return recoveryMs
}
