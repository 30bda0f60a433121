/**
 * Runs fault drills, each on its own temporary cluster, and reports them.
 *
 * A drill passes if every step of its script succeeds, no call fails or pauses for too long, and every node returns each
 * acknowledged write exactly once. After a failed drill the others still run.
 */
import { increment } from '../api/increment.ts'
import type { CommandContext } from '../cli-support/command-context.ts'
import { connectDatabase } from '../library/remote/connect.ts'
import { ApplicationLoad } from './application-load.ts'
import { watchHost } from './busy-host.ts'
import type { CallReport } from './callers.ts'
import { makeDrillDirectory } from './drill-cluster.ts'
import type { Audit, FaultDrillFlags, FaultDrillName } from './drill-plan.ts'
import { DATA_GROUP, FaultCluster } from './fault-cluster.ts'
import { SCRIPTS } from './fault-drills.ts'
import { Rehearsal, type TimelineEntry } from './rehearsal.ts'
import { exitCodeOf } from './run-drill.ts'

/** The counts of lost and duplicated writes are absent if a step failed before the audit. */
export type Outcome = CallReport &
  Partial<Audit> & { readonly failures: readonly string[]; readonly timeline: readonly TimelineEntry[] }

export type Verdict = {
  readonly passed: boolean
  readonly durationMs: number
  readonly failures: readonly string[]
  /** Present if the drill failed while the host's CPUs were busy. */
  readonly busyHost?: string
}

export type FaultDrillResult = Outcome & Verdict & { readonly drill: FaultDrillName; readonly method: string }

/** What a single fault should cost a call on an idle host. Only `--max-pause` fails a drill, because a slow host cannot meet this. */
const TARGET_PAUSE_MS = 500

export function runFaultDrills(
  names: readonly FaultDrillName[],
  flags: FaultDrillFlags,
  context: CommandContext,
): Promise<number> {
  const print = printerOf(flags, context)
  return exitCodeOf(context, async (interrupt) => {
    const results: FaultDrillResult[] = []
    for (const drill of names) {
      const script = SCRIPTS[drill]
      const { nodes, method } = script
      print(`${drill}: ${nodes === 1 ? 'one node' : 'three nodes'} under load (${method})`)
      const start = { startMs: performance.now(), describeHost: watchHost() }
      const cluster = new FaultCluster(makeDrillDirectory(), interrupt, script)
      const outcome = await cluster.use(() => rehearse(drill, cluster, (entry) => print(renderEntry(entry))))
      const result = { drill, method, ...outcome, ...conclude(outcome, flags.maxPause, start) }
      results.push(result)
      const note = result.passed ? describeSlowCalls(result, start.describeHost) : ''
      print(renderVerdict(result) + note + (names.length > 1 ? '\n' : ''))
    }
    return reportResults(results, flags, context)
  })
}

/** With `--json`, standard output has only the results. */
export function printerOf({ json }: FaultDrillFlags, context: CommandContext): (line: string) => void {
  return (line) => (json === true ? context.writeError(`${line}\n`) : context.write(`${line}\n`))
}

export function conclude(
  outcome: Outcome,
  maxPauseMs: number,
  start: { readonly startMs: number; readonly describeHost: () => string | null },
): Verdict {
  const failures = [...outcome.failures, ...judgeLoad(outcome, maxPauseMs)]
  const passed = failures.length === 0
  const busyHost = passed ? null : start.describeHost()
  return {
    passed,
    durationMs: Math.round(performance.now() - start.startMs),
    failures,
    ...(busyHost !== null && { busyHost }),
  }
}

/** Prints the summary of all drills, and returns whether they passed. */
export function reportResults(
  results: readonly (Verdict & { readonly drill: string })[],
  flags: FaultDrillFlags,
  context: CommandContext,
): boolean {
  const failed = results.filter(({ passed }) => !passed).map(({ drill }) => drill)
  const passed = failed.length === 0
  if (results.length > 1)
    printerOf(flags, context)(passed ? `All ${results.length} drills PASSED` : `FAILED: ${failed.join(', ')}`)
  if (flags.json === true) context.write(`${JSON.stringify({ passed, results }, null, 2)}\n`)
  return passed
}

async function rehearse(
  name: FaultDrillName,
  cluster: FaultCluster,
  print: (entry: TimelineEntry) => void,
): Promise<Outcome> {
  const load = new ApplicationLoad({ connect: connectDatabase, increment })
  const { callers } = load
  const drill = new Rehearsal(cluster, callers, print)
  const { timeline } = drill
  await cluster.bootstrap(SCRIPTS[name].nodes, 0)
  try {
    await load.start(cluster.url())
    await drill.expectProgress('before the fault')
    await SCRIPTS[name].run(drill, await cluster.leaderOf(DATA_GROUP))
    await drill.expect('calls and jobs to succeed after the repair', callers.expectRounds(2))
    await drill.expect('the last calls and jobs', callers.drain())
    const calls = callers.close()
    const audit = await load.audit(cluster.nodes.map((node) => cluster.url([node])))
    return { ...calls, ...audit, failures: [], timeline }
  } catch (error) {
    return { ...callers.close(), failures: [(error as Error).message], timeline }
  } finally {
    await load.close()
  }
}

/** Returns the reasons for which the load's measurements fail a drill. */
export function judgeLoad(load: CallReport & Partial<Audit>, maxPauseMs: number): string[] {
  const failures = load.errors.map((error) => `a call failed: ${error}`)
  if ((load.lostWrites ?? 0) > 0) failures.push('acknowledged writes were lost')
  if ((load.doubledWrites ?? 0) > 0) failures.push('writes were applied twice')
  if (load.longestPauseMs > maxPauseMs) failures.push(`the longest pause exceeds --max-pause ${maxPauseMs}ms`)
  return failures
}

/** Leaves out the wait for a job, which spans several calls. */
function describeSlowCalls({ pausesMs }: CallReport, describeHost: () => string | null): string {
  const slow = Object.keys(pausesMs).filter(
    (kind) => kind !== 'job' && (pausesMs[kind] ?? 0) > TARGET_PAUSE_MS,
  )
  if (slow.length === 0) return ''
  return `\nCalls above the target of ${TARGET_PAUSE_MS} ms: ${slow.join(', ')}. ${describeHost() ?? ''}`.trimEnd()
}

export function renderEntry({ atMs, kind, text }: TimelineEntry): string {
  return `${(atMs / 1_000).toFixed(1).padStart(5)} s  ${kind.padEnd(6)}  ${text}`
}

export function renderVerdict(result: Outcome & Verdict): string {
  const { passed, durationMs, longestPauseMs, calls, failedCalls, lostWrites, doubledWrites } = result
  const writes =
    lostWrites === undefined ? 'writes not checked' : `${lostWrites} writes lost, ${doubledWrites} duplicated`
  return [
    `${passed ? 'PASSED' : 'FAILED'} in ${Math.round(durationMs / 1_000)} s: longest pause ${longestPauseMs} ms; ${failedCalls} of ${calls} calls failed; ${writes}`,
    ...result.failures.map((failure) => `  ${failure}`),
    ...(result.busyHost === undefined ? [] : [result.busyHost]),
  ].join('\n')
}
