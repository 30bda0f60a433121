/**
 * A soak test that looks for leaks in a node under steady load. For each of a series of equal windows, it records
 * resident memory and heap size after a garbage collection, open descriptors, and p99 latency. It fits a line to each
 * metric, excluding the warm-up windows.
 *
 *   node bench/footprint/soak.ts [--minutes 30] [--windows 20] [--keys 100000]
 *
 * A metric counts as growing if its slope, less its uncertainty, exceeds 5% of its mean per hour (descriptors: one per
 * hour; p99 latency: 25% over the whole run), and the script then exits with 1.
 * A short run shows that the test works, not that there is no leak.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { KEY_DIGITS } from '../../src/drills/bench/requests.ts'
import type { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { numberOption } from '../../tools/number-option.ts'
import type { LoadClient } from '../load/load-client.ts'
import type { MemoryReading } from '../probes/memory-probe.ts'
import { fitLine } from '../reports/slope.ts'
import { fill, printRows, type Row, taskFor, withLoads, withNode } from '../stores/own-node.ts'

const BYTES_PER_MIB = 1_048_576
const MS_PER_MINUTE = 60_000
const MINUTES_PER_HOUR = 60
const POLL_MS = 50
/** The share of the windows that is discarded for cache and JIT warm-up. */
const WARM_UP_SHARE = 0.25
const GROWTH_PER_HOUR_MAX = 0.05
const P99_GROWTH_MAX = 0.25
const LOAD = { clients: 10, pipeline: 4 } as const
/** Keys with a TTL, whose number levels off at the writes of one TTL period. */
const EXPIRING = ['SET', `bench:expiring:${KEY_DIGITS}`, 'value', 'EX', '20']
/** Each load runs in its own process. */
const LOADS = ['set', 'get', 'hset', EXPIRING] as const

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '30' },
    windows: { type: 'string', default: '20' },
    keys: { type: 'string', default: '100000' },
  },
})
const keys = numberOption('--keys', values.keys)
const windows = numberOption('--windows', values.windows)
const minutes = numberOption('--minutes', values.minutes)
const windowMs = (minutes * MS_PER_MINUTE) / windows

type Window = MemoryReading & { readonly p99Ms: number; readonly atMinutes: number }

async function readMemory(file: string): Promise<MemoryReading> {
  writeFileSync(`${file}.ask`, '')
  while (existsSync(`${file}.ask`)) await sleep(POLL_MS)
  return JSON.parse(readFileSync(file, 'utf8')) as MemoryReading
}

async function measure(node: NodeProcess, clients: readonly LoadClient[], file: string): Promise<Window[]> {
  const found: Window[] = []
  const beginMs = performance.now()
  const extent = { warmUpMs: 0, measureMs: windowMs }
  while (found.length < windows) {
    const figures = await Promise.all(
      clients.map((client, at) =>
        client.run(taskFor(node, { ...LOAD, test: LOADS[at] as (typeof LOADS)[number], keys, extent })),
      ),
    )
    const p99Ms = Math.max(...figures.map((figure) => figure.p99Ms))
    const window = {
      ...(await readMemory(file)),
      p99Ms,
      atMinutes: (performance.now() - beginMs) / MS_PER_MINUTE,
    }
    found.push(window)
    console.error(
      `${window.atMinutes.toFixed(1)} min: RSS ${inMib(window.residentBytes)}, heap ${inMib(window.heapBytes)}, ` +
        `external ${inMib(window.externalBytes)}, ${window.descriptors} descriptors, p99 ${p99Ms.toFixed(1)} ms`,
    )
  }
  return found
}

function inMib(bytes: number): string {
  return `${(bytes / BYTES_PER_MIB).toFixed(1)} MiB`
}

function checkGrowth(found: readonly Window[]): readonly Row[] {
  const steady = found.slice(Math.floor(found.length * WARM_UP_SHARE))
  const lineOf = (of: (window: Window) => number) =>
    fitLine(steady.map((window) => ({ at: window.atMinutes / MINUTES_PER_HOUR, value: of(window) })))
  const row = (
    what: string,
    of: (window: Window) => number,
    growthMax: (mean: number) => number,
    unit: string,
  ): Row => {
    const { mean, slope, uncertainty } = lineOf(of)
    const grows = slope - uncertainty > growthMax(mean)
    if (grows) process.exitCode = 1
    const verdict = grows ? 'GROWS' : 'does not grow'
    const growth = `${slope.toFixed(2)} ± ${uncertainty.toFixed(2)} ${unit} per hour`
    return [
      what,
      `≤ ${growthMax(mean).toFixed(1)} ${unit} per hour`,
      `${mean.toFixed(1)} ${unit}, ${growth}: ${verdict}`,
    ]
  }
  const hours = minutes / MINUTES_PER_HOUR
  const share = (mean: number): number => mean * GROWTH_PER_HOUR_MAX
  return [
    row('resident memory after GC', (window) => window.residentBytes / BYTES_PER_MIB, share, 'MiB'),
    row('heap after GC', (window) => window.heapBytes / BYTES_PER_MIB, share, 'MiB'),
    row(
      'open descriptors',
      (window) => window.descriptors,
      () => 1,
      'descriptors',
    ),
    row(
      '99th percentile',
      (window) => window.p99Ms,
      (mean) => (mean * P99_GROWTH_MAX) / hours,
      'ms',
    ),
  ]
}

const directory = await mkdtemp(join(tmpdir(), 'holdfast-probe-'))
const file = join(directory, 'reading')
const environment = {
  NODE_OPTIONS: `--import ${new URL('../probes/memory-probe.ts', import.meta.url).href}`,
  MEMORY_PROBE_FILE: file,
}
try {
  const rows = await withLoads(LOADS.length, (clients) =>
    withNode({ environment }, async (node) => {
      await fill(clients[0] as LoadClient, node, keys)
      return checkGrowth(await measure(node, clients, file))
    }),
  )
  printRows(rows)
} finally {
  await rm(directory, { recursive: true, force: true })
}
