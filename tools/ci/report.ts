/** The final table of a run: the state and time of every suite on one tree. */
import { describeTree, RESULTS_DIRECTORY, type Result, type Tree } from './results.ts'
import type { Suite } from './suite.ts'

export type Policy = {
  /** A skip fails a release. */
  readonly isRelease: boolean
  /** The suites whose skips a release accepts. */
  readonly allowedSkips: readonly string[]
}

export type Report = { readonly text: string; readonly isSuccess: boolean }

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
  policy: Policy,
): Report {
  const rows = suites.map((suite) => rowOf(suite, results, tree))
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
  const total = formatTime(rows.reduce((sum, { seconds }) => sum + seconds, 0))
  const text = [
    `\n== suites on ${describeTree(tree)}; logs in ${RESULTS_DIRECTORY}/${tree.id.slice(0, 8)} ==`,
    ...lines,
    `== ${isSuccess ? 'ok' : 'NOT OK'} (${counts.join(', ')}); the suites' times add up to ${total} ==`,
  ].join('\n')
  return { text, isSuccess }
}

function rowOf(suite: Suite, results: readonly Result[], tree: Tree): Row {
  const own = results.filter((result) => result.suite === suite.name)
  const latestOn = ({ id }: Tree): readonly Result[] =>
    suite.parts.flatMap((part) => own.findLast((each) => each.tree.id === id && each.command === part) ?? [])
  const latest = latestOn(tree)
  const state = stateOf(suite, latest)
  const notes = latest.flatMap((result) =>
    result.notes.map((note) => (result.state === 'failed' ? `${note}: ${result.command}` : note)),
  )
  const failures = own.filter((result) => result.tree.id === tree.id && result.state === 'failed').length
  if (state === 'passed' && failures > 0) notes.push(`earlier failures on this tree: ${failures}`)
  if (state === 'incomplete') notes.push(`${latest.length} of ${suite.parts.length} parts have run`)
  if (state === 'not run') {
    const pass = own.findLast((result) => stateOf(suite, latestOn(result.tree)) === 'passed')
    if (pass !== undefined) notes.push(`last passed on another tree: ${describeTree(pass.tree)}`)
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
