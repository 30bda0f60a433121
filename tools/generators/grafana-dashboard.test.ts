/** Prometheus evaluates every query of the Grafana dashboard over what a node really exports. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { it } from 'node:test'
import { renderMetrics } from '../../src/server/common/metrics-text.ts'
import { PROJECT_ROOT } from '../source-files.ts'
import { allMetrics } from './generate-monitoring.ts'
import { GRAFANA_DASHBOARD, renderGrafanaDashboard } from './grafana-dashboard.ts'

type Target = { readonly expr: string; readonly legendFormat: string }

const text = readFileSync(path.join(PROJECT_ROOT, GRAFANA_DASHBOARD), 'utf8')
const { panels } = JSON.parse(text) as {
  readonly panels: readonly { readonly targets?: readonly Target[] }[]
}
const targets = panels.flatMap((panel) => panel.targets ?? [])
const skip = spawnSync('promtool', ['--version']).error !== undefined && 'promtool is not installed'

/** Succeeds if each query returns a series that has all the labels of its legend. */
function evaluate(queries: readonly Target[]): { readonly status: number | null; readonly stderr: string } {
  const samples = renderMetrics(allMetrics()).matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)
  const input_series = [...samples].map(([, name, labels = '', value]) => ({
    series: `${name}{job="holdfast",instance="n1:9091",${labels}}`,
    values: `${value} ${value} ${value}`,
  }))
  const promql_expr_test = queries.map(({ expr, legendFormat }) => {
    const query = expr
      .replaceAll('$job', 'holdfast')
      .replaceAll('$instance', '.*')
      .replaceAll('$__rate_interval', '5m')
    const labels = [...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map(([, label]) => label)
    const hasLabels = labels.map((label) => ` unless on (${label}) vector(0)`).join('')
    return {
      expr: `group((${query})${hasLabels})`,
      eval_time: '2m',
      exp_samples: [{ labels: '{}', value: 1 }],
    }
  })
  const directory = mkdtempSync(path.join(tmpdir(), 'holdfast-grafana-'))
  try {
    const file = path.join(directory, 'queries.json')
    writeFileSync(file, JSON.stringify({ tests: [{ interval: '1m', input_series, promql_expr_test }] }))
    return spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' })
  } finally {
    rmSync(directory, { recursive: true })
  }
}

it('the Grafana dashboard is current (npm run generate)', () => {
  assert.equal(text, renderGrafanaDashboard())
})

it('every query of the Grafana dashboard finds exported metrics and labels', { skip }, () => {
  assert.ok(targets.length > 20)
  const { status, stderr } = evaluate(targets)
  assert.equal(status, 0, stderr)
  assert.equal(evaluate([{ expr: 'holdfast_group_terms', legendFormat: '' }]).status, 1)
  assert.equal(evaluate([{ expr: 'holdfast_group_term', legendFormat: '{{shard}}' }]).status, 1)
})
