/**
 * What an embedded database costs before it has any load: the time from `import('holdfast')` until a row has been written and read,
 * the size of a new directory, and an idle process. Each sample is a new process with the built package. Needs Linux.
 *
 *   npm run build && node bench/footprint/open.ts [--rounds 5] [--settle-seconds 35] [--idle-seconds 15]
 *
 * The idle process settles first, because V8 shrinks its heaps for about half a minute.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { renderColumns } from '../../src/cli-support/columns.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { summarize } from '../reports/rounds.ts'

type Figure =
  | 'openMs'
  | 'rowMs'
  | 'cpuMs'
  | 'openMib'
  | 'closedMib'
  | 'wakeups'
  | 'nodeWakeups'
  | 'idleCpuMs'
  | 'idleMib'
  | 'callMs'
type Sample = Readonly<Record<Figure, number>>
type Case = 'installed' | 'new' | 'existing' | 'idle'

/** Plain JavaScript, so that the process does not load the type stripper. A wakeup is a voluntary context switch. */
const PROGRAM = String.raw`
  import { readdirSync, readFileSync, statSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  const [entry, dataDir, settleSeconds, idleSeconds] = process.argv.slice(1)
  const cpuMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000
  const mib = () => readdirSync(dataDir, { recursive: true })
    .reduce((sum, name) => sum + (statSync(dataDir + '/' + name, { throwIfNoEntry: false })?.blocks ?? 0) / 2048, 0)

  const [startMs, startCpuMs] = [performance.now(), cpuMs()]
  const db = await (await import(entry)).open({ dataDir })
  const sample = { openMs: performance.now() - startMs }
  const notes = await db.tables.create('notes', { id: 'auto', schema: { title: 'string' } })
  const writeAndRead = async () => {
    const [row] = await notes.get(await notes.insert([{ title: 'first' }]))
    if (row.title !== 'first') throw new Error('the row was not stored')
  }
  await writeAndRead()
  Object.assign(sample, { rowMs: performance.now() - startMs, cpuMs: cpuMs() - startCpuMs })

  if (idleSeconds !== undefined) {
    const status = (thread) => readFileSync('/proc/self/task/' + thread + '/status', 'utf8')
    await sleep(1000 * settleSeconds)
    const node = readdirSync('/proc/self/task').find((thread) => status(thread).includes('holdfast-node'))
    const counters = () => ({
      idleCpuMs: cpuMs(),
      wakeups: process.resourceUsage().voluntaryContextSwitches,
      nodeWakeups: Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(status(node))[1]),
    })
    const before = counters()
    await sleep(1000 * idleSeconds)
    for (const [name, count] of Object.entries(counters())) sample[name] = (count - before[name]) / idleSeconds
    sample.idleMib = process.memoryUsage.rss() / 2 ** 20
    const calledMs = performance.now()
    await writeAndRead()
    Object.assign(sample, { callMs: performance.now() - calledMs, openMib: mib() })
  }
  await db.close()
  console.log(JSON.stringify({ ...sample, closedMib: mib() }))`

const ROWS: readonly (readonly [string, Case, Figure])[] = [
  ['first row, first run after installation (ms)', 'installed', 'rowMs'],
  ['first row, new directory (ms)', 'new', 'rowMs'],
  ['  until open() resolves (ms)', 'new', 'openMs'],
  ['  CPU time (ms)', 'new', 'cpuMs'],
  ['first row, existing directory (ms)', 'existing', 'rowMs'],
  ['new directory, closed (MiB)', 'new', 'closedMib'],
  ['  after a second run (MiB)', 'existing', 'closedMib'],
  ["  open, with RocksDB's preallocation (MiB)", 'idle', 'openMib'],
  ['idle wakeups per second, all threads', 'idle', 'wakeups'],
  ["  the node's thread", 'idle', 'nodeWakeups'],
  ['idle CPU time (ms per second)', 'idle', 'idleCpuMs'],
  ['idle resident memory (MiB)', 'idle', 'idleMib'],
  ['first write and read after idling (ms)', 'idle', 'callMs'],
]

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    'settle-seconds': { type: 'string', default: '35' },
    'idle-seconds': { type: 'string', default: '15' },
  },
})
const root = mkdtempSync(join(tmpdir(), 'holdfast-open-'))
const samples: { readonly kind: Case; readonly sample: Sample }[] = []

/** The runs of one round share a compile cache. */
async function measure(kind: Case, round: number): Promise<void> {
  const env = { ...process.env, NODE_COMPILE_CACHE: join(root, `cache-${round}`) }
  const dataDir = join(root, `${kind === 'existing' ? 'new' : kind}-${round}`)
  const idle = kind === 'idle' ? [values['settle-seconds'], values['idle-seconds']] : []
  const args = ['--input-type=module', '-e', PROGRAM, join(PROJECT_ROOT, 'dist/index.js'), dataDir, ...idle]
  const { stdout } = await promisify(execFile)(process.execPath, args, { env })
  samples.push({ kind, sample: JSON.parse(stdout) as Sample })
}

function cellOf(kind: Case, figure: Figure): string {
  const found = samples.filter((one) => one.kind === kind)
  const { median, min, max } = summarize(found.map(({ sample }) => sample[figure]))
  const show = (value: number): string => value.toFixed(median < 100 ? 1 : 0)
  return show(min) === show(max) ? show(median) : `${show(median)} (${show(min)} to ${show(max)})`
}

try {
  console.error('measuring starts')
  for (let round = 0; round < Number(values.rounds); round++)
    for (const kind of ['installed', 'new', 'existing'] as const) await measure(kind, round)
  console.error('measuring an idle process')
  await measure('idle', 0)
  const rows = ROWS.map(([label, kind, figure]) => [label, cellOf(kind, figure)])
  console.log(renderColumns(['WHAT', 'MEASURED'], rows))
} finally {
  rmSync(root, { recursive: true, force: true })
}
