/** The table that gives the verdict on each target. */
import { short, table } from './markdown.ts'

export type Bound = readonly ['≥' | '≤', number]

export type Target = {
  readonly what: string
  readonly bound: Bound
  readonly measured: number | null
  /** Why there is no measurement, if that is Holdfast's fault. The target then counts as missed. */
  readonly failure?: string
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
