/**
 * Writes the Prometheus rules, the Grafana dashboard and docs/reference/monitoring.md from the alert table and the
 * metrics. Tests fail while they are stale.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { storageError } from '../../src/base/errors/errors.ts'
import { createEventLoopMonitor } from '../../src/env-node/event-loop-monitor.ts'
import { ClientLimits } from '../../src/env-node/limits/client-limits.ts'
import { listenerMetrics } from '../../src/runtime/listener-limits.ts'
import { showThreshold } from '../../src/runtime/options/alert-thresholds-kind.ts'
import { makeProcessMetrics } from '../../src/runtime/process-metrics.ts'
import type { Metric } from '../../src/server/common/metrics-text.ts'
import type { AlertRule } from '../../src/server/monitoring/alerts/alert-rule.ts'
import { ALERT_RULES } from '../../src/server/monitoring/alerts/alert-rules.ts'
import { limitOf } from '../../src/server/monitoring/alerts/alert-thresholds.ts'
import { nodeWith, RECOVERY, STATUS } from '../../test/support/node-status.ts'
import { PROJECT_ROOT } from '../source-files.ts'
import { GRAFANA_DASHBOARD, renderGrafanaDashboard } from './grafana-dashboard.ts'
import { conditionOf, PROMETHEUS_RULES, renderPrometheusRules } from './prometheus-rules.ts'

export const MONITORING_REFERENCE = 'docs/reference/monitoring.md'

/** Every metric that a node exports, with placeholder values. */
export function allMetrics(): readonly Metric[] {
  const limits = new ClientLimits()
  limits.port('redis')
  const processMetrics = makeProcessMetrics(createEventLoopMonitor(), () => listenerMetrics(limits))
  const roundTrip = { samples: 1, medianMs: 1, maxMs: 1 }
  const status = {
    ...STATUS,
    nodes: STATUS.nodes.map((node) => ({ ...node, roundTrip })),
    recoveries: [{ ...RECOVERY, obstacle: 'stalled' as const }],
  }
  const node = nodeWith(status, ({ errors, latencies }) => {
    errors.answered(storageError('diskFull'))
    latencies.histogram('command-write', 'success').add(1)
  })
  return [...node.metrics(), ...processMetrics()]
}

export function renderMonitoringReference(): string {
  return `# Alerts and metrics

<!-- Written by \`npm run generate\` from src/server/monitoring/alerts/alert-rules.ts and the metrics themselves. Do not edit. -->

For setup, see [Monitoring](../operations/monitoring.md).

## Alerts

The [\`alert-thresholds\`](options.md#alert-thresholds) option changes the last column, or disables any alert with \`off\`.

| alert | severity | fires when | threshold |
|---|---|---|---|
${ALERT_RULES.map(renderRow).join('\n')}

${ALERT_RULES.map(renderAlert).join('\n')}
## Metrics

| metric | kind | labels | description |
|---|---|---|---|
${allMetrics().map(renderMetric).join('\n')}
`
}

function renderRow(rule: AlertRule): string {
  const { name, severity, summary, forMs, unit } = rule
  const threshold = unit === undefined ? '' : `\`${showThreshold(rule, limitOf(rule))}\``
  const lasting = forMs === 0 ? '' : `, for ${forMs / 1_000} s`
  return `| [${name}](#${name.toLowerCase()}) | ${severity} | ${summary}${lasting} | ${threshold} |`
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
  return `| \`${name}\` | ${kind} | ${labels.join(', ')} | ${help} |`
}

if (import.meta.main) {
  for (const [file, text] of [
    [PROMETHEUS_RULES, renderPrometheusRules()],
    [GRAFANA_DASHBOARD, renderGrafanaDashboard()],
    [MONITORING_REFERENCE, renderMonitoringReference()],
  ] as const) {
    mkdirSync(path.dirname(path.join(PROJECT_ROOT, file)), { recursive: true })
    writeFileSync(path.join(PROJECT_ROOT, file), text)
  }
}
