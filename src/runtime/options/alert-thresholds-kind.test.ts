import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ALERT_RULES, alertRules } from '../../server/monitoring/alerts/alert-rules.ts'
import { alertThresholdsKind } from './alert-thresholds-kind.ts'

test('a configured threshold changes when an alert fires and clears, and appears in its summary', () => {
  const text =
    'HoldfastHighErrorRate=2000, recoveryfailed = 90s,LogStalled=500ms,DiskLow=20%,BackupFailed=off'
  const thresholds = alertThresholdsKind.parse(text) ?? assert.fail()
  const rules = alertRules(thresholds)
  const changed = rules.filter(({ name }) => thresholds.has(name))
  assert.deepEqual(
    changed.map(({ threshold, clearsAt, forMs, summary }) => [
      threshold,
      clearsAt.toFixed(2),
      forMs,
      summary,
    ]),
    [
      [2_000, '1000.00', 0, 'More than 2,000 errors in a minute'],
      [0, '0.00', 90_000, 'Storage has not recovered within 90 seconds'],
      [0.5, '0.10', 0, 'A WAL write has been pending for 500 ms'],
      [0.2, '0.22', 60_000, "Less than 20 % of the space of the data directory's file system is available"],
    ],
  )
  const untouched = ({ name }: { name: string }): boolean => !thresholds.has(name)
  assert.deepEqual(rules.filter(untouched), ALERT_RULES.filter(untouched))
  assert.deepEqual(alertThresholdsKind.parse(alertThresholdsKind.show(thresholds)), thresholds)
})

test('unknown alerts, duplicates and values in the wrong unit are rejected', () => {
  for (const text of [
    '',
    'DiskLow',
    'DiskLo=20%',
    'DiskLow=20',
    'DiskLow=100%',
    'DiskLow=20%,',
    'DiskLow=20%,HoldfastDiskLow=off',
    'NoLeader=30',
    'HighErrorRate=-1',
    'HighErrorRate=5s',
    'BackupFailed=2',
  ])
    assert.equal(alertThresholdsKind.parse(text), null, text)
})
