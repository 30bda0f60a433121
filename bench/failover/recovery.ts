/**
 * A new replica and a replica's catch-up, in Holdfast and in Kvrocks, with the same data and the same steady writes.
 * Holdfast's figures are those of `holdfast drill recovery`. Its times include the start of the node; those of Kvrocks do not.
 *
 *   bash tools/setup-conda.sh kvrocks
 *   node bench/failover/recovery.ts [--megabytes 500] [--value-bytes 1000] [--copy-rates unlimited,default] [--outage-seconds 20]
 *
 * Each store is loaded once, and gets one new replica for each copy rate. `--outage-seconds 0` skips the catch-up.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { DEFAULT_VALUE_BYTES } from '../../src/drills/drill-plan.ts'
import type { RecoveryDrillResult } from '../../src/drills/run-recovery-drills.ts'
import { copyRateKind } from '../../src/runtime/options/recovery-options.ts'
import type { CopyRate } from '../../src/state/cluster/catalog.ts'
import { DEFAULT_COPY_RATE } from '../../src/state/cluster/copy-rate.ts'
import { numberOption } from '../../tools/number-option.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { DASH, table } from '../reports/markdown.ts'
import { type Measured, measureKvrocks, type RecoveryPlan } from './recovery-kvrocks.ts'

const WRITES_PER_SECOND = 500

function readPlan(): RecoveryPlan {
  const { values } = parseArgs({
    options: {
      megabytes: { type: 'string', default: '500' },
      'value-bytes': { type: 'string', default: String(DEFAULT_VALUE_BYTES) },
      'copy-rates': { type: 'string', default: 'unlimited,default' },
      'outage-seconds': { type: 'string', default: '20' },
    },
  })
  return {
    dataBytes: Math.round(numberOption('--megabytes', values.megabytes) * 1e6),
    valueBytes: numberOption('--value-bytes', values['value-bytes']),
    copyRates: values['copy-rates'].split(',').map((text) => {
      const rate = text === 'default' ? DEFAULT_COPY_RATE : copyRateKind.parse(text)
      if (rate === null) throw new Error(`each of --copy-rates must be default, ${copyRateKind.allowed}`)
      return rate
    }),
    outageSeconds: numberOption('--outage-seconds', values['outage-seconds']),
    writesPerSecond: WRITES_PER_SECOND,
  }
}

function measureHoldfast(plan: RecoveryPlan): Measured[] {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-recovery-'))
  const outage = plan.outageSeconds === 0 ? [] : [`outage:${plan.outageSeconds}s`]
  try {
    return plan.copyRates.flatMap((rate, at) =>
      runDrills(plan, directory, rate, ['replacement', ...(at === plan.copyRates.length - 1 ? outage : [])]),
    )
  } finally {
    rmSync(directory, { recursive: true })
  }
}

function runDrills(
  plan: RecoveryPlan,
  directory: string,
  copyRate: CopyRate,
  drills: readonly string[],
): Measured[] {
  const flags = {
    data: plan.dataBytes,
    'value-size': plan.valueBytes,
    writes: plan.writesPerSecond,
    dir: directory,
  }
  const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
  const command = [join(PROJECT_ROOT, 'src/cli/main.js'), 'drill', 'recovery', '--json', ...words, ...drills]
  const output = execFileSync(process.execPath, command, {
    encoding: 'utf8',
    env: { ...process.env, HOLDFAST_COPY_RATE: String(copyRate) },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const { results } = JSON.parse(output) as { results: RecoveryDrillResult[] }
  return results.flatMap(({ drill, recoveries, usualP99Ms }) =>
    recoveries.map(({ node, redundancyMs, cpuMs, copyKinds, bytesPerSecond, p99Ms }) => ({
      store: 'Holdfast',
      copyRate: drill === 'replacement' ? copyRate : null,
      kind: copyKinds.join(', then ') || 'log history',
      ms: redundancyMs,
      bytesPerSecond,
      // The leader both sends and serves the writes, so it is the busiest of the other nodes.
      senderCpuMs: Math.max(...Object.entries(cpuMs).map(([id, ms]) => (id === node ? 0 : ms))),
      usualP99Ms: usualP99Ms?.write,
      p99Ms: p99Ms.write,
    })),
  )
}

function render(plan: RecoveryPlan, holdfast: readonly Measured[], kvrocks: readonly Measured[]): string {
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
  const speed = (bytesPerSecond: number | null): string =>
    bytesPerSecond === null ? DASH : `${Math.round(bytesPerSecond / 2 ** 20)} MiB/s`
  const milliseconds = (ms: number | undefined): string => ms?.toFixed(1) ?? DASH
  const rowOf = (one: Measured, peer: Measured): string[] => [
    one.copyRate === null
      ? 'A catch-up'
      : `A new replica, ${one.copyRate === 'unlimited' ? one.copyRate : speed(one.copyRate)}`,
    `${one.store} (${one.kind})`,
    seconds(one.ms),
    `${(one.ms / peer.ms).toFixed(2)}×`,
    speed(one.copyRate === null ? null : one.bytesPerSecond),
    seconds(one.senderCpuMs),
    `${milliseconds(one.usualP99Ms)} / ${milliseconds(one.p99Ms)} ms`,
  ]
  const rows = kvrocks.flatMap((peer, at) => [rowOf(holdfast[at] as Measured, peer), rowOf(peer, peer)])
  const headings = [
    'Recovery',
    'Store',
    'Time',
    'Against Kvrocks',
    'Rate of the copy',
    "Sender's CPU time",
    'p99 of writes, usual / during',
  ]
  const title = `${plan.dataBytes / 1e6} MB in values of ${plan.valueBytes} bytes, under ${plan.writesPerSecond} writes a second`
  return `${title}\n\n${table(headings, rows)}`
}

const plan = readPlan()
// Holdfast runs first, because its drill checks the sizes and the free disk space.
const holdfast = measureHoldfast(plan)
console.log(render(plan, holdfast, await measureKvrocks(plan)))
