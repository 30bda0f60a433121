/** Every alert in the table fires and clears, and a normal day raises none. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  ALERT_SCENARIOS,
  BAD_FROM,
  GOOD_FROM,
  metricsAt,
  NEARLY_GOOD_FROM,
  type Series,
  STEP_SECONDS,
  STEPS,
  toMetrics,
} from '../../../../test/support/alert-scenarios.ts'
import { AlertEvaluator, SAMPLE_PAUSE_MS_MAX } from './alert-evaluator.ts'
import type { AlertRule } from './alert-rule.ts'
import { ALERT_RULES } from './alert-rules.ts'

const STEP_MS = STEP_SECONDS * 1_000

const LAG: AlertRule = {
  name: 'HoldfastLag',
  severity: 'warning',
  value: { kind: 'metric', metric: 'lag' },
  fires: 'above',
  threshold: 10,
  clearsAt: 5,
  forMs: 60_000,
  summary: '',
  meaning: '',
  action: '',
}

function ruleOf(name: string): AlertRule {
  return ALERT_RULES.find((rule) => rule.name === name) ?? assert.fail(`there is no rule ${name}`)
}

/** The times at which the rule fires and clears, with one sample every ten seconds. */
function changesOf(rule: AlertRule, values: readonly (number | null)[]): readonly string[] {
  const evaluator = new AlertEvaluator([rule])
  return values.flatMap((value, at) =>
    evaluator
      .evaluate(value === null ? [] : toMetrics([{ metric: 'lag', labels: {}, value }]), at * 10_000)
      .map(({ kind }) => `${kind} ${at * 10}`),
  )
}

describe('the alerts of a node', () => {
  for (const scenario of ALERT_SCENARIOS) {
    it(`${scenario.alert} fires once at the expected time, and clears on recovery`, () => {
      const evaluator = new AlertEvaluator(ALERT_RULES)
      const { severity, forMs } = ruleOf(scenario.alert)
      const changes: string[] = []
      for (let step = 0; step < STEPS; step++) {
        for (const { kind, alert } of evaluator.evaluate(metricsAt(scenario, step), step * STEP_MS)) {
          if (alert.rule.name !== scenario.alert) {
            // A value that raises the critical alert also crosses the threshold of the corresponding warning alert.
            assert.match(`${scenario.alert} ${alert.rule.name}`, /^Holdfast(\w+)Critical Holdfast\1Low$/)
            continue
          }
          assert.deepEqual(alert.labels, scenario.alertLabels ?? scenario.labels)
          changes.push(`${kind} ${step}`)
        }
      }
      const over = scenario.nearlyGood === undefined ? NEARLY_GOOD_FROM : GOOD_FROM
      assert.deepEqual(changes, [`fires ${BAD_FROM + forMs / STEP_MS}`, `clears ${over}`])
      assert.ok(severity === 'warning' || severity === 'critical')
    })
  }

  it('every rule has a test scenario, a summary, a meaning, an action and a consistent clearing threshold', () => {
    assert.deepEqual(
      [...new Set(ALERT_SCENARIOS.map(({ alert }) => alert))].sort(),
      ALERT_RULES.map(({ name }) => name).sort(),
    )
    for (const { name, summary, meaning, action, fires, threshold, clearsAt } of ALERT_RULES) {
      assert.ok(
        summary !== '' && !summary.endsWith('.') && meaning.endsWith('.') && action.endsWith('.'),
        name,
      )
      assert.ok(fires === 'above' ? clearsAt <= threshold : clearsAt >= threshold, name)
    }
  })

  it('a normal day raises no alert', () => {
    const evaluator = new AlertEvaluator(ALERT_RULES)
    for (let second = 0; second < 86_400; second += 5) {
      const changes = evaluator.evaluate(toMetrics(quietSeries(second)), second * 1_000)
      assert.deepEqual(changes, [], `after ${second} s`)
    }
  })
})

/** An ordinary day: elections, a restart of a node at noon, a few errors, load that comes in bursts. */
function quietSeries(second: number): readonly Series[] {
  const noise = (Math.imul(second + 1, 0x9e3779b1) >>> 8) / 2 ** 24
  const isElecting = second % 3_600 < 10
  const isRestarting = second >= 43_200 && second < 43_240
  const isBurst = second % 600 < 50
  const series = (metric: string, value: number, labels = {}): Series => ({ metric, labels, value })
  return [
    series('holdfast_errors_per_minute', isElecting ? 9 : Math.floor(noise * 4), { type: 'temporary' }),
    series('holdfast_errors_per_minute', noise > 0.9 ? 1 : 0, { type: 'network' }),
    series('holdfast_errors_per_hour', 200 * noise, { type: 'temporary' }),
    series('holdfast_errors_per_hour', 0, { type: 'corruption' }),
    series('holdfast_storage_state', 1, { state: 'healthy' }),
    series('holdfast_storage_state', isElecting ? 1 : 0, { state: 'degraded' }),
    series('holdfast_storage_state', 0, { state: 'needs-operator' }),
    series('holdfast_group_has_leader', isElecting ? 0 : 1, { group: '1' }),
    series('holdfast_group_healthy', 1, { group: '1' }),
    series('holdfast_node_state', 1, { node: 'n2', state: isRestarting ? 'unreachable' : 'serving' }),
    series('holdfast_waiting_seconds', noise * 0.9, { operation: 'log-append' }),
    series('holdfast_waiting_seconds', noise * 9, { operation: 'engine-flush' }),
    series('holdfast_storage_available_bytes', 40 + noise * 5),
    series('holdfast_storage_size_bytes', 100),
    series('holdfast_storage_free_inodes', 90),
    series('holdfast_storage_inodes', 100),
    series('holdfast_group_replica_lag_entries', isBurst || isRestarting ? 30_000 : noise * 50, {
      node: 'n2',
    }),
    series('holdfast_group_apply_lag_entries', isBurst ? 20_000 : noise * 500, { group: '1' }),
    series('holdfast_event_loop_delay_seconds', isBurst ? 0.15 : noise * 0.08, { quantile: '0.99' }),
  ]
}

describe('alert evaluation', () => {
  it('a value that oscillates around the threshold raises one alert', () => {
    const swinging = Array.from({ length: 30 }, (_, at) => (at % 2 === 0 ? 11 : 9))
    assert.deepEqual(changesOf({ ...LAG, forMs: 0 }, [0, ...swinging, 4, 11]), [
      'fires 10',
      'clears 310',
      'fires 320',
    ])
  })

  it('an interrupted condition restarts its pending period', () => {
    assert.deepEqual(changesOf(LAG, [11, 11, 11, 11, 9, 11, 11, 11, 11, 11, 11, 11]), ['fires 110'])
  })

  it('a missing or NaN sample raises no alert and causes no error', () => {
    assert.deepEqual(changesOf({ ...LAG, forMs: 0 }, [null, 11, null, Number.NaN, 11, Number.NaN]), [
      'fires 10',
      'clears 20',
      'fires 40',
      'clears 50',
    ])
    assert.deepEqual(new AlertEvaluator(ALERT_RULES).evaluate([], 0), [])
    const half = toMetrics([{ metric: 'holdfast_storage_available_bytes', labels: {}, value: 0 }])
    assert.deepEqual(new AlertEvaluator(ALERT_RULES).evaluate(half, 0), [])
  })

  it('a long gap between samples restarts the pending period', () => {
    const evaluator = new AlertEvaluator([LAG])
    const bad = toMetrics([{ metric: 'lag', labels: {}, value: 11 }])
    const kinds = [0, 10_000, 10_001 + SAMPLE_PAUSE_MS_MAX, 10_001 + 2 * SAMPLE_PAUSE_MS_MAX].map((nowMs) =>
      evaluator.evaluate(bad, nowMs).map(({ kind }) => kind),
    )
    assert.deepEqual(kinds, [[], [], [], ['fires']])
  })

  it('each series has its own alert, with its current value', () => {
    const evaluator = new AlertEvaluator([{ ...LAG, forMs: 0 }])
    const sample = (one: number, other: number) =>
      toMetrics([
        { metric: 'lag', labels: { node: 'a' }, value: one },
        { metric: 'lag', labels: { node: 'b' }, value: other },
      ])
    assert.equal(evaluator.evaluate(sample(20, 0), 0).length, 1)
    assert.equal(evaluator.evaluate(sample(30, 20), 1).length, 1)
    assert.deepEqual(
      evaluator.firing.map(({ labels, value }) => [labels['node'], value]),
      [
        ['a', 30],
        ['b', 20],
      ],
    )
  })
})
