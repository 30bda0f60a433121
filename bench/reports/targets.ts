/** The targets for keys, and the table that gives the verdict on any target. */

import type { SubjectName } from '../stores/subjects.ts'
import { short, table } from './markdown.ts'
import type { Cell, Figure, Rounds } from './rounds.ts'

export type Bound = readonly ['≥' | '≤', number]

export type Target = {
  readonly what: string
  readonly bound: Bound
  readonly measured: number | null
  /** Why there is no measurement, if that is Holdfast's fault. The target then counts as missed. */
  readonly failure?: string
}

type KeyTarget = readonly [
  what: string,
  cell: Cell,
  against: SubjectName | null,
  figure: Figure,
  bound: Bound,
]

const one = (test: 'set' | 'get', pipeline: number): Cell => ({ subject: 'holdfast-1', test, pipeline })
const three = (pipeline: number): Cell => ({ subject: 'holdfast-3', test: 'set', pipeline })
const RATE = 'requestsPerSecond'

const KEY_TARGETS: readonly KeyTarget[] = [
  ['SET/s ÷ Kvrocks', one('set', 1), 'kvrocks', RATE, ['≥', 2]],
  ['SET/s ÷ Kvrocks', one('set', 16), 'kvrocks', RATE, ['≥', 2]],
  ['GET/s ÷ Kvrocks', one('get', 1), 'kvrocks', RATE, ['≥', 1.2]],
  ['GET/s ÷ Kvrocks', one('get', 16), 'kvrocks', RATE, ['≥', 1.2]],
  ['SET/s ÷ Redis `always`', one('set', 1), 'redis-always', RATE, ['≥', 0.6]],
  ['SET/s ÷ Redis `always`', one('set', 16), 'redis-always', RATE, ['≥', 0.6]],
  ['GET/s ÷ Redis in memory', one('get', 1), 'redis-memory', RATE, ['≥', 0.7]],
  ['GET/s ÷ Redis in memory', one('get', 16), 'redis-memory', RATE, ['≥', 0.5]],
  ['Three nodes: SET/s ÷ etcd', three(1), 'etcd-3', RATE, ['≥', 2]],
  ['Three nodes: SET/s ÷ etcd', three(16), 'etcd-3', RATE, ['≥', 10]],
  ['Three nodes: SET/s ÷ Redis with `WAIT 1`', three(1), 'redis-wait-1', RATE, ['≥', 0.6]],
  ['Three nodes: CPU time per SET ÷ etcd', three(1), 'etcd-3', 'cpuUsPerRequest', ['≤', 0.7]],
  ['Three nodes: SET p99, ms', three(1), null, 'p99Ms', ['≤', 15]],
]

/** Each target is judged by the newest run that measured it. */
export function keyTargets(runs: readonly Rounds[]): readonly Target[] {
  return KEY_TARGETS.map(([what, cell, against, figure, bound]) => {
    const found = runs.map((run) =>
      against === null ? run.summary(cell, figure) : run.ratio(cell, against, figure),
    )
    return {
      what: cell.pipeline === 1 ? what : `${what}, pipeline ${cell.pipeline}`,
      bound,
      measured: found.findLast((summary) => summary !== null)?.median ?? null,
    }
  })
}

export function targetTable(targets: readonly Target[]): string {
  const rows = targets.map((target) => [
    target.what,
    target.bound.join(' '),
    target.failure ?? short(target.measured),
    verdict(target),
  ])
  return table(['Measure', 'Target', 'Measured', 'Verdict'], rows)
}

function verdict({ bound: [sign, limit], measured, failure }: Target): string {
  if (measured === null) return failure === undefined ? 'not measured' : '**missed**'
  return (sign === '≥' ? measured >= limit : measured <= limit) ? 'met' : '**missed**'
}
