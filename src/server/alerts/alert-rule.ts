/**
 * What a rule of the table says (alert-rules.ts). Small enough that the evaluator here and Prometheus can both
 * carry it out and come to the same result; a test compares them.
 */
import type { Labels } from '../monitoring/metrics-text.ts'

export type AlertSeverity = 'warning' | 'critical'

/** A value for each series that is left when `without` labels are summed away. */
export type AlertValue =
  | {
      readonly kind: 'metric'
      readonly metric: string
      /** Only series with these. */
      readonly where?: Labels
      /** Series that differ in this label alone are added up. */
      readonly without?: string
    }
  | {
      readonly kind: 'ratio'
      readonly metric: string
      readonly of: string
      /** Caps the denominator, so that a small share of a large total does not fire while it is still ample. */
      readonly cap?: { readonly total: number; readonly show: (amount: number) => string }
    }

/** `duration`: the metric is in seconds. `delay`: the metric is a flag, and the setting is `forMs`. */
export type ThresholdUnit = 'count' | 'percent' | 'duration' | 'delay'

export type AlertRule = {
  readonly name: `Holdfast${string}`
  readonly severity: AlertSeverity
  readonly value: AlertValue
  /** On which side of `threshold` it fires. */
  readonly fires: 'above' | 'below'
  readonly threshold: number
  /** Back on the other side of this it clears, so that a value that swings about the threshold is one alert. */
  readonly clearsAt: number
  /** It fires once this has been so for as long without a break. */
  readonly forMs: number
  /** How the `alert-thresholds` option sets this rule. Absent: the option can only disable it. */
  readonly unit?: ThresholdUnit
  /** One sentence that states the problem. In the table, `{}` stands for the threshold. */
  readonly summary: string
  /** What it means for data and clients, and what comes next if nobody does anything. */
  readonly meaning: string
  /** What to do, first things first. */
  readonly action: string
}

export function metricsOf({ value }: AlertRule): readonly string[] {
  return value.kind === 'ratio' ? [value.metric, value.of] : [value.metric]
}

export function isBeyond(rule: Pick<AlertRule, 'fires'>, value: number, bound: number): boolean {
  return rule.fires === 'above' ? value > bound : value < bound
}
