/** The final table of a run: the state and time of every suite on one tree. */
import type { Inputs } from './inputs.ts'
import { describeTree, RESULTS_DIRECTORY, type Result, type Tree } from './results.ts'
import type { Suite } from './suite.ts'

export type Policy = {
  /** A skip fails a release. */
  readonly isRelease: boolean
  /** The suites whose skips a release accepts. */
  readonly allowedSkips: readonly string[]
}

export type Report = {
  readonly text: string
  readonly isSuccess: boolean
  /** A run without success and without a failure has parts that have not run yet. */
  readonly hasFailure: boolean
}

type State = Result['state'] | 'not run' | 'incomplete'
type Row = {
  readonly name: string
  readonly state: State
  readonly seconds: number
  readonly notes: readonly string[]
}

/** `results` are those of all trees, oldest first. */
export function reportOn(
  suites: readonly Suite[],
  results: readonly Result[],
  tree: Tree,
  inputs: Inputs,
  policy: Policy,
): Report {
  const rows = suites.map((suite) => rowOf(suite, results, inputs.digestOf(suite)))
  const isAccepted = ({ name, state }: Row): boolean =>
    state === 'passed' || (state === 'skipped' && (!policy.isRelease || policy.allowedSkips.includes(name)))
  const width = Math.max(...rows.map(({ name }) => name.length))
  const lines = rows.flatMap((row) => {
    const state = isAccepted(row) ? row.state : row.state.toUpperCase()
    const time = row.state === 'not run' ? '' : formatTime(row.seconds)
    const line = `${row.name.padEnd(width)}  ${state.padEnd(10)} ${time.padStart(7)}`.trimEnd()
    return [line, ...row.notes.map((note) => `    ${note}`)]
  })
  const counts = [...Map.groupBy(rows, ({ state }) => state)].map(
    ([state, { length }]) => `${state}: ${length}`,
  )
  const isSuccess = rows.every(isAccepted)
  const isUnfinished = ({ state }: Row): boolean => state === 'not run' || state === 'incomplete'
  const total = formatTime(rows.reduce((sum, { seconds }) => sum + seconds, 0))
  const text = [
    `\n== suites on ${describeTree(tree)}; logs in ${RESULTS_DIRECTORY}/${tree.id.slice(0, 8)} ==`,
    ...lines,
    `== ${isSuccess ? 'ok' : 'NOT OK'} (${counts.join(', ')}); the suites' times add up to ${total} ==`,
  ].join('\n')
  return { text, isSuccess, hasFailure: rows.some((row) => !isAccepted(row) && !isUnfinished(row)) }
}

function rowOf(suite: Suite, results: readonly Result[], digest: string): Row {
  const own = results.filter((result) => result.suite === suite.name)
  const latestOn = (inputs: string): readonly Result[] =>
    suite.parts.flatMap(
      (part) => own.findLast((each) => each.inputs === inputs && each.command === part) ?? [],
    )
  const latest = latestOn(digest)
  const state = stateOf(suite, latest)
  const notes = latest.flatMap((result) =>
    result.notes.map((note) => (result.state === 'failed' ? `${note}: ${result.command}` : note)),
  )
  const failures = own.filter((result) => result.inputs === digest && result.state === 'failed').length
  if (state === 'passed' && failures > 0) notes.push(`earlier failures on these files: ${failures}`)
  if (state === 'incomplete') notes.push(`${latest.length} of ${suite.parts.length} parts have run`)
  if (state === 'not run') {
    const pass = own.findLast((result) => stateOf(suite, latestOn(result.inputs)) === 'passed')
    if (pass !== undefined) notes.push(`its files have changed since it passed on ${describeTree(pass.tree)}`)
  }
  const seconds = latest.reduce((sum, result) => sum + result.seconds, 0)
  return { name: suite.name, state, seconds, notes: [...new Set(notes)] }
}

function stateOf(suite: Suite, latest: readonly Result[]): State {
  if (latest.length === 0) return 'not run'
  if (latest.some(({ state }) => state === 'failed')) return 'failed'
  if (latest.length < suite.parts.length) return 'incomplete'
  return latest.some(({ state }) => state === 'skipped') ? 'skipped' : 'passed'
}

function formatTime(seconds: number): string {
  return `${Math.floor(seconds / 60)}m${String(seconds % 60).padStart(2, '0')}s`
}
