/** Applies an operator's thresholds to the alert rules, and fills each rule's threshold into its summary. */
import type { AlertRule, ThresholdUnit } from './alert-rule.ts'

/** By rule name: a count, a ratio or milliseconds, according to the rule's unit. Null disables the rule. */
export type AlertThresholds = ReadonlyMap<string, number | null>

const MS_PER_SECOND = 1_000

export function applyThresholds(
  rules: readonly AlertRule[],
  thresholds: AlertThresholds,
): readonly AlertRule[] {
  return rules.flatMap((rule) => {
    const limit = thresholds.get(rule.name)
    if (limit === null) return []
    const tuned = limit === undefined ? rule : withLimit(rule, limit)
    return rule.unit === undefined
      ? [rule]
      : [
          {
            ...tuned,
            summary: rule.summary.replace('{}', showLimit(rule.unit, limitOf(tuned))) + showCap(tuned),
          },
        ]
  })
}

/** Returns the rule's current threshold in the form that `AlertThresholds` uses. */
export function limitOf({ unit, threshold, forMs }: AlertRule): number {
  if (unit === 'delay') return forMs
  return unit === 'duration' ? threshold * MS_PER_SECOND : threshold
}

/**
 * Returns the rule with an operator's threshold. `clearsAt` is scaled in proportion to it. A configured percentage applies
 * to the whole total, without the rule's cap.
 */
function withLimit(rule: AlertRule, limit: number): AlertRule {
  if (rule.unit === 'delay') return { ...rule, forMs: limit }
  const threshold = rule.unit === 'duration' ? limit / MS_PER_SECOND : limit
  const clearsAt = rule.threshold === 0 ? threshold : (threshold * rule.clearsAt) / rule.threshold
  if (rule.value.kind !== 'ratio') return { ...rule, threshold, clearsAt }
  const { cap: _, ...value } = rule.value
  return { ...rule, value, threshold, clearsAt: Math.min(1, clearsAt) }
}

function showCap({ value, threshold }: AlertRule): string {
  if (value.kind !== 'ratio' || value.cap === undefined) return ''
  return `, and less than ${value.cap.show(Math.round(value.cap.total * threshold))}`
}

export function showLimit(unit: ThresholdUnit, limit: number): string {
  if (unit === 'count') return String(limit).replace(/\B(?=(\d{3})+$)/g, ',')
  if (unit === 'percent') return `${Math.round(limit * 1_000) / 10} %`
  if (limit === 0 || limit % MS_PER_SECOND !== 0) return `${limit} ms`
  const [count, name] = limit % 60_000 === 0 ? [limit / 60_000, 'minute'] : [limit / MS_PER_SECOND, 'second']
  return `${count} ${name}${count === 1 ? '' : 's'}`
}
