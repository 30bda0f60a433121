/**
 * The type of an alert rule (alert-rules.ts). It is simple enough that the built-in evaluator and Prometheus
 * reach the same result; a test compares them.
 */
import type { Labels } from '../../common/metrics-text.ts'

export type AlertSeverity = 'warning' | 'critical'

/** One value per series, after summing over the `without` label. */
export type AlertValue =
  | {
      readonly kind: 'metric'
      readonly metric: string
      /** Selects only the series with these labels. */
      readonly where?: Labels
      /** Series that differ in this label alone are added up. */
      readonly without?: string
    }
  | {
      readonly kind: 'ratio'
      readonly metric: string
      readonly of: string
      /** Caps the denominator, so that the alert does not fire when a small share of a large total is still an ample amount. */
      readonly cap?: { readonly total: number; readonly show: (amount: number) => string }
    }

/** `duration`: the metric is in seconds. `delay`: the metric is 0 or 1, so `alert-thresholds` sets the rule's `forMs` instead. */
export type ThresholdUnit = 'count' | 'percent' | 'duration' | 'delay'

export type AlertRule = {
  readonly name: `Holdfast${string}`
  readonly severity: AlertSeverity
  readonly value: AlertValue
  /** On which side of `threshold` it fires. */
  readonly fires: 'above' | 'below'
  readonly threshold: number
  /** The alert clears beyond this value. The hysteresis keeps a value near the threshold from flapping. */
  readonly clearsAt: number
  /** The alert fires once the condition has held continuously for this long. */
  readonly forMs: number
  /** A metric without labels. While it is above 0, the condition does not hold. */
  readonly unless?: string
  /** How the `alert-thresholds` option sets this rule. Absent: the option can only disable it. */
  readonly unit?: ThresholdUnit
  /** One sentence that states the problem. In the table, `{}` stands for the threshold. */
  readonly summary: string
  /** The impact on data and clients, and what happens if the operator does not act. */
  readonly meaning: string
  /** The remedy, most important step first. */
  readonly action: string
}

export function metricsOf({ value }: AlertRule): readonly string[] {
  return value.kind === 'ratio' ? [value.metric, value.of] : [value.metric]
}

export function isBeyond(rule: Pick<AlertRule, 'fires'>, value: number, bound: number): boolean {
  return rule.fires === 'above' ? value > bound : value < bound
}
