import assert from 'node:assert/strict'
import { test } from 'node:test'
import { toMetrics } from '../../../../test/support/alert-scenarios.ts'
import { AlertEvaluator } from './alert-evaluator.ts'
import { ALERT_RULES, alertRules } from './alert-rules.ts'

const GIB = 2 ** 30

function diskAlerts(availableGib: number, sizeGib: number, rules = ALERT_RULES): readonly string[] {
  const metrics = toMetrics([
    { metric: 'holdfast_storage_available_bytes', labels: {}, value: availableGib * GIB },
    { metric: 'holdfast_storage_size_bytes', labels: {}, value: sizeGib * GIB },
  ])
  const evaluator = new AlertEvaluator(rules)
  for (const nowMs of [0, 30_000, 60_000]) evaluator.evaluate(metrics, nowMs)
  return evaluator.firing.map(({ rule }) => `${rule.name}: ${rule.summary}`)
}

test('a disk with 60 GiB available raises no alert, whatever its size', () => {
  assert.deepEqual(diskAlerts(67, 248), [])
  for (const sizeGib of [64, 256, 1_024, 8_192]) assert.deepEqual(diskAlerts(60, sizeGib), [])
})

test('a disk alert fires only if both the free percentage and the free bytes are low, and reports both limits', () => {
  assert.deepEqual(diskAlerts(8, 10), [])
  assert.deepEqual(diskAlerts(29, 1_024), [
    "HoldfastDiskLow: Less than 30 % of the space of the data directory's file system is available, and less than 30 GiB",
  ])
  assert.match(diskAlerts(9, 1_024)[1] ?? '', /^HoldfastDiskCritical: Less than 10 % .* less than 10 GiB$/)
})

test('a configured percentage applies to the whole file system', () => {
  assert.deepEqual(diskAlerts(200, 1_024, alertRules(new Map([['HoldfastDiskLow', 0.2]]))), [
    "HoldfastDiskLow: Less than 20 % of the space of the data directory's file system is available",
  ])
})

test('alerts about low space do not claim that writes have stopped', () => {
  const rules = ALERT_RULES.filter(({ value }) => value.kind === 'ratio')
  assert.equal(rules.length, 6)
  for (const { summary, meaning, action } of rules)
    assert.doesNotMatch(`${summary} ${meaning} ${action}`, /resume|rejects|stopped/)
})
