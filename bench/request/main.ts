/**
 * A whole request, one chat turn, on Holdfast and on PostgreSQL with pgvector; its single calls also on SQLite. Run
 * `bash bench/application/setup.sh` first; bench/README.md has the flags.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { untilIdle } from '../application/servers.ts'
import { choose } from '../choose.ts'
import { countCalls, renderTally, sampleThreads, totalOf } from '../probes/thread-profiles.ts'
import { warmUpInTurns } from '../reports/round-ratios.ts'
import { targetTable } from '../reports/targets.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import {
  type Cell,
  type Cells,
  HANDLES,
  type RequestRun,
  renderRequest,
  requestTargets,
  SHORT_MS,
  SUBJECTS,
  type SubjectName,
} from './report.ts'
import { type Subject, startSubject } from './subject.ts'
import { CALLERS, LOADS, type LoadName } from './workload.ts'

type Measurement = {
  readonly label: string
  readonly subject: Subject
  readonly load: LoadName
  readonly cell: Cell
}

const COUNTED_CALLS = 128

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    loads: { type: 'string' },
    callers: { type: 'string' },
    before: { type: 'string' },
    quick: { type: 'boolean', default: false },
    'compare-signals': { type: 'boolean', default: false },
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    'warm-up': { type: 'string' },
    top: { type: 'string' },
    profile: { type: 'string' },
    results: { type: 'string' },
  },
})
const chosen = <Name extends string>(
  flag: string,
  list: string | undefined,
  all: Record<Name, unknown>,
): readonly Name[] => choose(flag, list ?? Object.keys(all).join(), Object.keys(all) as Name[])
const names = chosen('--only', values.only, SUBJECTS)
const loads = chosen('--loads', values.loads, LOADS)
const rounds = numberOption('--rounds', values.rounds ?? (values.quick ? '1' : '3'))
const measureMs = numberOption('--seconds', values.seconds ?? (values.quick ? '1' : '10')) * 1_000
const warmUpCalls = numberOption('--warm-up', values['warm-up'] ?? (values.quick ? '500' : '12000'))
const top = numberOption('--top', values.top ?? '25')
const callers = values.callers === undefined ? undefined : numberOption('--callers', values.callers)
assert((callers ?? 1) <= CALLERS, `--callers is at most ${CALLERS}`)
const taskOf = (load: LoadName) => ({ call: LOADS[load].call, callers: callers ?? LOADS[load].callers })
const settle = (windowMs: number): Promise<void> => (values.quick ? Promise.resolve() : untilIdle(windowMs))
const subjects: Subject[] = []
const measurements: Measurement[] = []

async function prepare(
  name: SubjectName,
  label: string,
  root: string,
  results: Cells,
  hasSignals = HANDLES.includes(name),
): Promise<void> {
  console.error(`${label}: loading`)
  const started = await startSubject(name, root, values.quick ? CALLERS : 4 * CALLERS)
  const subject: Subject = { ...started, run: (task) => started.run({ ...task, hasSignals }) }
  subjects.push(subject)

  for (const load of loads.filter((each) => subject.calls.includes(LOADS[each].call))) {
    const cell: Cell = { perSecond: [], cpuUs: [] }

    results[`${name}/${load}`] = cell
    measurements.push({ label: `${label}-${load}`, subject, load, cell })
  }
}

async function warmUp(): Promise<void> {
  await warmUpInTurns(subjects, warmUpCalls, async (subject, calls) => {
    let isWarm = false
    for (const { load } of measurements.filter((one) => one.subject === subject)) {
      // A turn warms up all four calls.
      await subject.run({ ...taskOf(load), calls: Math.ceil(isWarm ? calls / 50 : calls) })
      isWarm ||= LOADS[load].call === 'turn'
    }
  })
}

/** The CPU time of a write includes the background work that follows it. */
async function measure({ subject, load, cell }: Measurement): Promise<void> {
  // V8 discards optimized code while a subject waits for its turn.
  await subject.run({ ...taskOf(load), ms: SHORT_MS })
  const startUs = subject.cpuUs()
  const { calls, ms } = await subject.run({ ...taskOf(load), ms: load === 'turns' ? measureMs : SHORT_MS })
  if (['turn', 'commit'].includes(LOADS[load].call)) await settle(200)
  cell.perSecond.push((1_000 * calls) / ms)
  cell.cpuUs.push((subject.cpuUs() - startUs) / calls)
}

async function profile({ label, subject, load }: Measurement, directory: string): Promise<void> {
  const work = () => subject.run({ ...taskOf(load), ms: 3 * SHORT_MS })
  const samples = await sampleThreads(subject.probed, work, join(directory, label))
  console.log(`${label}: self time, %\n${renderTally(samples, totalOf(samples) / 100, top)}\n`)
}

async function count({ label, subject, load, cell }: Measurement): Promise<void> {
  console.error(`${label}: counting function calls`)
  const calls = await countCalls(subject.probed, () => subject.run({ ...taskOf(load), calls: COUNTED_CALLS }))
  cell.functionCalls = totalOf(calls) / COUNTED_CALLS
  console.log(`${label}: calls per operation\n${renderTally(calls, COUNTED_CALLS, top)}\n`)
}

try {
  const run: RequestRun = { ...startRun(['request']), rounds, measureMs, cells: {} }
  const before: Cells = {}
  for (const name of names) {
    await prepare(name, name, PROJECT_ROOT, run.cells)
    if ((values.before !== undefined || values['compare-signals']) && HANDLES.includes(name))
      await prepare(
        name,
        `${name}-before`,
        checkoutOf(values.before ?? PROJECT_ROOT),
        before,
        !values['compare-signals'],
      )
  }
  // The vector indexes are built first, because a subject that waited for them would lose its optimized code.
  await settle(2_000)
  await warmUp()
  await settle(2_000)
  for (const { label, subject, load, cell } of measurements)
    if (label.startsWith('postgres') && taskOf(load).callers > 1)
      cell.poolSize = (await subject.run({ ...taskOf(load), ms: SHORT_MS, tunesPool: true })).poolSize
  for (let round = 1; round <= rounds; round++) {
    console.error(`round ${round}`)
    for (const load of loads)
      for (const one of round % 2 === 0 ? measurements.toReversed() : measurements)
        if (one.load === load) await measure(one)
  }
  const probed = measurements.filter(({ subject }) => subject.probed.length > 0)
  if (values.profile !== undefined) for (const one of probed) await profile(one, values.profile)
  if (values.top !== undefined) for (const one of probed) await count(one)
  const targets = requestTargets(run).filter(({ measured }) => measured !== null)
  console.log(`${renderRequest(run, before)}\n${targetTable(targets)}`)
  const isSmoke =
    values.quick ||
    (values.only ?? values.seconds ?? values.loads ?? values.callers ?? values['warm-up']) !== undefined
  console.error(`saved in ${saveRun(values.results ?? (isSmoke ? SMOKE_RESULTS : RESULTS), 'request', run)}`)
} finally {
  await Promise.all(subjects.map((subject) => subject.stop()))
}
