/**
 * Converts the alert table to Prometheus rules with the same names, thresholds and durations, so that Prometheus raises
 * the same alerts as a node.
 */
import { stringify } from 'yaml'
import type { AlertRule, AlertValue } from '../../src/server/monitoring/alerts/alert-rule.ts'
import { ALERT_RULES } from '../../src/server/monitoring/alerts/alert-rules.ts'

export const PROMETHEUS_RULES = 'deploy/prometheus/holdfast-alerts.yml'

const HEADING = `# Alerts of Holdfast for Prometheus 2.x and 3.x; docs/operations/monitoring.md says how to use them.
# Written by \`npm run generate\` from src/server/monitoring/alerts/alert-rules.ts: change that, not this.
`

export function renderPrometheusRules(): string {
  const rules = ALERT_RULES.map((rule) => ({
    alert: rule.name,
    expr: conditionOf(rule),
    ...(rule.forMs === 0 ? {} : { for: `${rule.forMs / 1_000}s` }),
    labels: { severity: rule.severity },
    annotations: annotationsOf(rule),
  }))
  return HEADING + stringify({ groups: [{ name: 'holdfast', rules }] }, { lineWidth: 100 })
}

export function annotationsOf({ summary, meaning, action }: AlertRule): Readonly<Record<string, string>> {
  return { summary, description: meaning, action }
}

export function conditionOf(rule: AlertRule): string {
  const { value, unless } = rule
  if (unless === undefined) return thresholdConditionOf(rule)
  // The two series then match on the labels of the scrape target.
  const labels = Object.keys(value.kind === 'metric' ? (value.where ?? {}) : {})
  return `(${thresholdConditionOf(rule)}) unless ignoring (${labels.join(', ')}) ${unless} > 0`
}

/** Hysteresis: if `clearsAt` differs from the threshold, a firing alert continues until the value crosses `clearsAt`. */
function thresholdConditionOf({ name, value, fires, threshold, clearsAt }: AlertRule): string {
  const read = expressionOf(value)
  const sign = fires === 'above' ? '>' : '<'
  const condition = `${read} ${sign} ${threshold}`
  if (clearsAt === threshold) return condition
  const isFiring = `ALERTS{alertname="${name}",alertstate="firing"}`
  return `${condition} or (${read} ${sign} ${clearsAt} and ignoring (alertname, alertstate, severity) ${isFiring})`
}

function expressionOf(value: AlertValue): string {
  if (value.kind === 'ratio')
    return `${value.metric} / ${value.cap === undefined ? value.of : `clamp_max(${value.of}, ${value.cap.total})`}`
  const labels = Object.entries(value.where ?? {}).map(([name, wanted]) => `${name}="${wanted}"`)
  const series = labels.length === 0 ? value.metric : `${value.metric}{${labels.join(',')}}`
  return value.without === undefined ? series : `sum without (${value.without}) (${series})`
}
