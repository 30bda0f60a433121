/**
 * Writes what is made from the table of alerts and from the metrics: the rules for Prometheus and the page
 * docs/reference/monitoring.md. Tests fail while they are stale.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { createEventLoopMonitor } from '../src/env-node/event-loop-monitor.ts'
import { makeProcessMetrics } from '../src/runtime/process-metrics.ts'
import type { AlertRule } from '../src/server/alerts/alert-rule.ts'
import { ALERT_RULES } from '../src/server/alerts/alert-rules.ts'
import type { Metric } from '../src/server/monitoring/metrics-text.ts'
import { nodeWith, STATUS } from '../test/node-status.ts'
import { conditionOf, PROMETHEUS_RULES, renderPrometheusRules } from './prometheus-rules.ts'
import { PROJECT_ROOT } from './source-files.ts'

export const MONITORING_REFERENCE = 'docs/reference/monitoring.md'

/** Every metric that a node has, with made-up values. */
export function allMetrics(): readonly Metric[] {
  const processMetrics = makeProcessMetrics(createEventLoopMonitor())
  return [...nodeWith(STATUS).metrics(), ...processMetrics()]
}

export function renderMonitoringReference(): string {
  return `# Alerts and metrics

<!-- Written by \`npm run generate\` from src/server/alerts/alert-rules.ts and the metrics themselves. Do not edit. -->

For setup, see [docs/operations/monitoring.md](../operations/monitoring.md).

## Alerts

| alert | severity | fires when |
|---|---|---|
${ALERT_RULES.map(renderRow).join('\n')}

${ALERT_RULES.map(renderAlert).join('\n')}
## Metrics

| metric | kind | labels | description |
|---|---|---|---|
${allMetrics().map(renderMetric).join('\n')}
`
}

function renderRow({ name, severity, summary, forMs }: AlertRule): string {
  const lasting = forMs === 0 ? '' : `, for ${forMs / 1_000} s`
  return `| [${name}](#${name.toLowerCase()}) | ${severity} | ${summary}${lasting} |`
}

function renderAlert(rule: AlertRule): string {
  return `### ${rule.name}

${rule.summary}. ${rule.meaning}

**What to do.** ${rule.action}

\`${conditionOf(rule)}\`
`
}

function renderMetric({ name, kind, help, samples }: Metric): string {
  const labels = Object.keys(samples[0]?.labels ?? {})
  const shown = name === 'holdfast_errors_total' ? ['type', 'code', 'name'] : labels
  return `| \`${name}\` | ${kind} | ${shown.join(', ')} | ${help} |`
}

if (import.meta.main) {
  for (const [file, text] of [
    [PROMETHEUS_RULES, renderPrometheusRules()],
    [MONITORING_REFERENCE, renderMonitoringReference()],
  ] as const) {
    mkdirSync(path.dirname(path.join(PROJECT_ROOT, file)), { recursive: true })
    writeFileSync(path.join(PROJECT_ROOT, file), text)
  }
}
