/**
 * Runs recovery drills in turn on one loaded cluster, and reports them.
 *
 * A drill passes by the rules of the fault drills. Its measurements are reported and not judged, because they depend on the
 * hardware. After a failed drill the others still run, unless the cluster cannot regain its redundancy.
 */
import { resolve } from 'node:path'
import { showDuration } from '../base/display/show-quantity.ts'
import type { CommandContext } from '../cli-support/command-context.ts'
import { watchHost } from './busy-host.ts'
import type { RecoveryDrillFlags, RecoveryDrillName, RecoveryStep } from './drill-plan.ts'
import { showDataSize } from './drill-report.ts'
import { DATA_GROUP } from './fault-cluster.ts'
import { LoadedCluster } from './loaded-cluster.ts'
import { RECOVERY_SCRIPTS } from './recovery-drills.ts'
import { type Recovery, restoreRedundancy } from './recovery-observer.ts'
import { Rehearsal } from './rehearsal.ts'
import { exitCodeOf } from './run-drill.ts'
import {
  conclude,
  type Outcome,
  printerOf,
  renderEntry,
  renderVerdict,
  reportResults,
  type Verdict,
} from './run-fault-drills.ts'
import { type Latencies, SteadyLoad } from './steady-load.ts'

/** How long the load runs before the fault, to measure the usual latencies. */
const BASELINE_MS = 10_000

/** Absent if a step failed before the measurement. */
type Measurements = {
  readonly usualP99Ms?: Latencies
  readonly writesPerSecond?: number
  readonly recoveries: readonly Recovery[]
  readonly lateInterruptions: readonly string[]
}

export type RecoveryDrillResult = Outcome &
  Verdict &
  Measurements & {
    readonly drill: RecoveryDrillName
    readonly outageMs?: number
    readonly valueBytes: number
  }

export function runRecoveryDrills(
  steps: readonly RecoveryStep[],
  flags: RecoveryDrillFlags,
  context: CommandContext,
): Promise<number> {
  const print = printerOf(flags, context)
  return exitCodeOf(context, async (interrupt) => {
    const directory = flags.dir === undefined ? undefined : resolve(flags.dir)
    const options = { directory, valueBytes: flags.valueSize, launcherOf: context.launcherOfDrillNode }
    const cluster = new LoadedCluster(options, interrupt)
    const results: RecoveryDrillResult[] = []
    await cluster.use(async () => {
      await cluster.requireDiskSpace(flags.data)
      print(`starting three nodes in ${cluster.directory}`)
      await cluster.startForLoad()
      await cluster.load(flags.data, print)
      await restoreRedundancy(cluster, print)
      for (const step of steps) {
        const result = await runStep(step, flags, cluster, print)
        // A drill that Ctrl-C has ended has no verdict.
        interrupt.throwIfAborted()
        results.push(result)
        print([...renderMeasurements(result), renderVerdict(result)].join('\n'))
        // The drill failed before its fault, so the cluster is of no use to the others.
        if (result.timeline.length === 0) break
      }
      print('')
    })
    return reportResults(results, flags, context)
  })
}

async function runStep(
  step: RecoveryStep,
  flags: RecoveryDrillFlags,
  cluster: LoadedCluster,
  print: (line: string) => void,
): Promise<RecoveryDrillResult> {
  const { losesQuorum = false } = RECOVERY_SCRIPTS[step.drill]
  const writes = losesQuorum ? 0 : flags.writes
  const name = step.outageMs === undefined ? step.drill : `${step.drill}:${showDuration(step.outageMs)}`
  const { valueBytes } = cluster.series
  print(`\n${name}: three nodes under ${writes} writes a second, with values of ${showDataSize(valueBytes)}`)
  const start = { startMs: performance.now(), describeHost: watchHost() }
  const outcome = await rehearse(step, writes, cluster, print)
  return {
    ...step,
    valueBytes,
    ...outcome,
    ...conclude(outcome, losesQuorum ? Number.POSITIVE_INFINITY : flags.maxPause, start),
  }
}

async function rehearse(
  { drill: name, outageMs = 0 }: RecoveryStep,
  writes: number,
  cluster: LoadedCluster,
  print: (line: string) => void,
): Promise<Outcome & Measurements> {
  const load = new SteadyLoad(cluster.series, cluster.loadedKeys)
  const { callers } = load
  const drill = new Rehearsal(cluster, callers, (entry) => print(renderEntry(entry)))
  const { timeline } = drill
  const lateInterruptions: string[] = []
  let measured: Measurements = { recoveries: [], lateInterruptions }
  try {
    // The previous drill may have failed halfway.
    await restoreRedundancy(cluster, print)
    const rig = { drill, cluster, load, initialBytes: await cluster.measureData() }
    await load.start(cluster.url(), writes)
    await drill.expectProgress('before the fault')
    load.takeLatencies()
    await drill.watch(BASELINE_MS)
    measured = { ...measured, usualP99Ms: load.takeLatencies() }
    const leader = await cluster.leaderOf(DATA_GROUP)
    const script = { ...rig, leader, follower: drill.peerOf(leader), outageMs, lateInterruptions }
    measured = {
      ...measured,
      recoveries: await RECOVERY_SCRIPTS[name].run(script),
      writesPerSecond: load.writesPerSecond,
    }
    await drill.expect('calls to succeed after the recovery', callers.expectRounds(2))
    await drill.expect('the last calls', load.drain())
    const calls = callers.close()
    const audit = await load.audit(cluster.nodes.map((node) => cluster.url([node])))
    return { ...calls, ...audit, ...measured, failures: [], timeline }
  } catch (error) {
    return { ...callers.close(), ...measured, failures: [(error as Error).message], timeline }
  } finally {
    await load.close()
  }
}

function renderMeasurements(result: RecoveryDrillResult): string[] {
  const { recoveries, usualP99Ms = {}, writesPerSecond, lateInterruptions } = result
  const { baseline } = RECOVERY_SCRIPTS[result.drill]
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
  const lines = recoveries.flatMap((recovery) => {
    const { node, redundancyMs, sentBytes, p99Ms, cpuMs, peakDiskBytes, dataBytes } = recovery
    const latencies = (['write', 'read'] as const).flatMap((kind) =>
      p99Ms[kind] === undefined ? [] : `${kind}s ${p99Ms[kind]} ms (usually ${usualP99Ms[kind] ?? '-'} ms)`,
    )
    const what = baseline === 'dataBytes' ? 'of data' : 'that it missed'
    return [
      `Recovery of ${node}: redundancy returned after ${seconds(redundancyMs)}`,
      `  sent       ${compare(sentBytes, recovery[baseline])} ${what}; ${describeCopies(recovery)}`,
      `  p99        ${latencies.join(', ')}; ${writesPerSecond} writes a second`,
      `  CPU time   ${Object.entries(cpuMs)
        .map(([id, ms]) => `${id} ${seconds(ms)}`)
        .join(', ')}`,
      `  peak disk  ${compare(peakDiskBytes, dataBytes)} of data`,
    ]
  })
  const late = lateInterruptions.map(
    (what) => `The copy may have ended before ${what}. Repeat the drill with more --data.`,
  )
  return [...lines, ...late]
}

function describeCopies({ copies, copyKinds, bytesPerSecond }: Recovery): string {
  const started = `${copies} ${copies === 1 ? 'copy' : 'copies'} started`
  if (copies === 0) return started
  const rate = bytesPerSecond === null ? '' : `; ${showDataSize(bytesPerSecond)}/s`
  return `${started} (${copyKinds.join(', ')})${rate}`
}

function compare(bytes: number, baseBytes: number): string {
  const ratio = baseBytes === 0 ? 'for' : `${(bytes / baseBytes).toFixed(2)} times`
  return `${showDataSize(bytes)}, ${ratio} the ${showDataSize(baseBytes)}`
}
