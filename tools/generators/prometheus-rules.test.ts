/** Uses promtool to check that the Prometheus rules are valid and agree with the node's own alert evaluator. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, it } from 'node:test'
import { stringify } from 'yaml'
import { renderMetrics } from '../../src/server/common/metrics-text.ts'
import { metricsOf } from '../../src/server/monitoring/alerts/alert-rule.ts'
import { ALERT_RULES } from '../../src/server/monitoring/alerts/alert-rules.ts'
import {
  ALERT_SCENARIOS,
  type AlertScenario,
  BAD_FROM,
  GOOD_FROM,
  NEARLY_GOOD_FROM,
  type Series,
  STEP_SECONDS,
  STEPS,
  valueAt,
} from '../../test/support/alert-scenarios.ts'
import { PROJECT_ROOT } from '../source-files.ts'
import { allMetrics, MONITORING_REFERENCE, renderMonitoringReference } from './generate-monitoring.ts'
import { annotationsOf, PROMETHEUS_RULES, renderPrometheusRules } from './prometheus-rules.ts'

const RULES_FILE = path.join(PROJECT_ROOT, PROMETHEUS_RULES)
const skip =
  spawnSync('promtool', ['--version']).status === 0
    ? false
    : 'promtool is not installed: bash tools/setup-debian.sh installs it'

describe('the Prometheus rules', () => {
  it('the rules and the reference match the alert table (npm run generate writes them)', () => {
    assert.equal(readFileSync(RULES_FILE, 'utf8'), renderPrometheusRules())
    const page = readFileSync(path.join(PROJECT_ROOT, MONITORING_REFERENCE), 'utf8')
    assert.equal(page, renderMonitoringReference())
  })

  it('every rule uses only metrics and labels that a node exports', () => {
    const metrics = new Map(allMetrics().map((metric) => [metric.name, metric]))
    for (const rule of ALERT_RULES) {
      const { value } = rule
      const wanted = value.kind === 'ratio' ? [] : Object.keys(value.where ?? {})
      for (const name of metricsOf(rule)) {
        const metric = metrics.get(name) ?? assert.fail(`${rule.name}: there is no metric ${name}`)
        assert.notEqual(metric.kind, 'histogram')
        const labels = Object.keys(metric.samples[0]?.labels ?? {})
        for (const label of wanted)
          assert.ok(labels.includes(label), `${rule.name}: ${name} has no label ${label}`)
      }
    }
  })

  it('promtool accepts the rules and the metrics', { skip }, () => {
    assert.match(promtool(['check', 'rules', RULES_FILE]), new RegExp(`${ALERT_RULES.length} rules found`))
    assert.equal(promtool(['check', 'metrics'], renderMetrics(allMetrics())), '')
  })

  it('Prometheus fires and clears every alert when the node does', { skip }, (t) => {
    const directory = mkdtempSync(path.join(tmpdir(), 'holdfast-rules-'))
    t.after(() => rmSync(directory, { recursive: true }))
    const file = path.join(directory, 'scenarios.yml')
    const evaluation_interval = `${STEP_SECONDS}s`
    writeFileSync(
      file,
      stringify({ rule_files: [RULES_FILE], evaluation_interval, tests: ALERT_SCENARIOS.map(testOf) }),
    )
    assert.match(promtool(['test', 'rules', file]), /SUCCESS/)
  })
})

function promtool(words: readonly string[], input = ''): string {
  const { status, stdout, stderr } = spawnSync('promtool', words, { encoding: 'utf8', input })
  assert.equal(status, 0, `${stdout}${stderr}`)
  return stdout
}

function testOf(scenario: AlertScenario): object {
  const { alert, metric, labels, others = [], alertLabels = labels, nearlyGood } = scenario
  const rule = ALERT_RULES.find(({ name }) => name === alert) ?? assert.fail(alert)
  const steps = Array.from({ length: STEPS }, (_, step) => step)
  const own = {
    series: seriesOf({ metric, labels }),
    values: steps.map((step) => text(valueAt(scenario, step))),
  }
  const beside = others.map((other) => ({
    series: seriesOf(other),
    values: steps.map(() => text(other.value)),
  }))
  const fires = BAD_FROM + rule.forMs / 1_000 / STEP_SECONDS
  const clears = nearlyGood === undefined ? NEARLY_GOOD_FROM : GOOD_FROM
  const expected = {
    exp_labels: { severity: rule.severity, ...alertLabels },
    exp_annotations: annotationsOf(rule),
  }
  return {
    name: alert,
    interval: `${STEP_SECONDS}s`,
    input_series: [own, ...beside].map(({ series, values }) => ({ series, values: values.join(' ') })),
    alert_rule_test: steps.map((step) => ({
      eval_time: `${step * STEP_SECONDS}s`,
      alertname: alert,
      exp_alerts: step >= fires && step < clears ? [expected] : [],
    })),
  }
}

function seriesOf({ metric, labels }: Pick<Series, 'metric' | 'labels'>): string {
  return `${metric}{${Object.entries(labels)
    .map(([name, value]) => `${name}="${value}"`)
    .join(',')}}`
}

/** A series that is missing from a scrape is marked as stale. */
function text(value: number): string {
  return Number.isNaN(value) ? 'stale' : String(value)
}
