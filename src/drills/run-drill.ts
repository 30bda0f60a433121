/** Runs a failover drill, with a temporary cluster for each kind of standby. */
import {
  type CommandContext,
  EXIT_FAILED,
  EXIT_INTERRUPTED,
  EXIT_OK,
} from '../cli-support/command-context.ts'
import { reportError } from '../cli-support/report-error.ts'
import { watchStopSignals } from '../cli-support/stop-signals.ts'
import { watchHost } from './busy-host.ts'
import { DrillCluster, makeDrillDirectory } from './drill-cluster.ts'
import { type DrillPlan, type Round, STANDBYS, type Standby } from './drill-plan.ts'
import { hasPassed, renderReport, type StandbyResult } from './drill-report.ts'
import { FailoverLoad } from './failover-load.ts'
import { runRound } from './standbys.ts'

/** Runs a drill, which returns whether it passed, and chooses the exit code. Ctrl-C aborts `interrupt`. */
export async function exitCodeOf(
  context: CommandContext,
  drill: (interrupt: AbortSignal) => Promise<boolean>,
): Promise<number> {
  const interrupt = new AbortController()
  const signals = watchStopSignals(process, () => context.exit(EXIT_INTERRUPTED), null)
  void signals.requested.then(() => interrupt.abort())
  const describeHost = watchHost()
  try {
    return (await drill(interrupt.signal)) ? EXIT_OK : EXIT_FAILED
  } catch (thrown) {
    if (interrupt.signal.aborted) return EXIT_INTERRUPTED
    reportError(context, 'the drill failed', thrown)
    reportBusyHost(context, describeHost())
    return EXIT_FAILED
  } finally {
    signals.dispose()
  }
}

export function runDrill(plan: DrillPlan, context: CommandContext): Promise<number> {
  return exitCodeOf(context, async (interrupt) => {
    const describeHost = watchHost()
    const results: StandbyResult[] = []
    for (const standby of plan.standby === 'all' ? STANDBYS : [plan.standby]) {
      const print = (text: string): void => context.writeError(`${standby}: ${text}\n`)
      const cluster = new DrillCluster(makeDrillDirectory(), interrupt)
      results.push(await cluster.use(() => runStandby(standby, plan, cluster, print)))
    }
    const passed = hasPassed(results)
    const { json, ...settings } = plan
    const round = (_name: string, value: unknown): unknown =>
      typeof value === 'number' ? Math.round(value * 10) / 10 : value
    if (json === true) context.write(`${JSON.stringify({ ...settings, passed, results }, round, 2)}\n`)
    else context.write(`\n${renderReport(plan, results)}`)
    if (!passed) reportBusyHost(context, describeHost())
    return passed
  })
}

function reportBusyHost(context: CommandContext, description: string | null): void {
  if (description !== null) context.writeError(`${description}\n`)
}

async function runStandby(
  standby: Standby,
  plan: DrillPlan,
  cluster: DrillCluster,
  print: (text: string) => void,
): Promise<StandbyResult> {
  print('starting nodes')
  if (standby === 'follow') await cluster.enableArchive()
  await cluster.bootstrap(standby === 'hot' ? 3 : 1, standby === 'hot' && plan.target === 'gateway' ? 2 : 0)
  const preloaded = new FailoverLoad()
  print(`loading ${plan.keys} keys and ${plan.vectors} vectors`)
  try {
    await preloaded.preload(cluster.url(), plan.keys, plan.vectors)
  } finally {
    await preloaded.close()
  }
  const rounds: Round[] = []
  while (rounds.length < plan.rounds) {
    const round = await runRound(standby, { plan, cluster, load: new FailoverLoad() })
    rounds.push(round)
    print(
      `round ${rounds.length} of ${plan.rounds}: ${round.node} failed, key write gap ${Math.round(round.keyGapMs)} ms`,
    )
  }
  return { standby, rounds, preloaded: await preloaded.audit(cluster.url()) }
}
