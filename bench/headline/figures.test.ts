import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Measured, pickRow, renderHeadline, rowsFrom } from './figures.ts'
import { ROWS } from './rows.ts'

const ORIGIN = { release: 'Holdfast 2.0.0', commit: 'abc', host: 'two cores' }
const SET: Measured = {
  ...ORIGIN,
  startedAt: '2027-01-01T00:00:00.000Z',
  method: '3 rounds of 2 s',
  ours: [10, 20, 30],
  peers: { Redis: [100, 100, 100] },
}

test('the performance page has every measured row, and the README a subset with the same medians', () => {
  const headline = {
    set: SET,
    get: SET,
    failover: { ...SET, peers: { etcd: [900, 1_500, 3_000] } },
  }
  const [page, readme] = [renderHeadline(headline, 'reference'), renderHeadline(headline, 'readme')]
  assert.match(page, /^\| Synced SET, one node \| 20\/s \| 0\.20× \(0\.10–0\.30\) Redis \|$/m)
  assert.match(page, /^\| Pause of writes .* \| 20 ms \| etcd: 1,500 ms \|$/m)
  assert.match(readme, /^\| Synced SET, one node \| 20\/s \| 0\.20× Redis \|$/m)
  assert.deepEqual([/GET/.test(page), /GET/.test(readme), /Chat/.test(page)], [true, false, false])
  for (const text of [page, readme])
    assert.match(text, /Measured with Holdfast 2\.0\.0 \(commit abc\) on two cores\.$/m)
})

test('rows of different runs are marked with their release and host', () => {
  const text = renderHeadline(
    { set: SET, get: { ...SET, release: 'Holdfast 1.0.0', commit: null } },
    'reference',
  )
  assert.match(text, /SET, one node \| 20\/s¹ .*\n.*GET, one node \| 20\/s² /)
  assert.match(text, /¹Holdfast 2\.0\.0 \(commit abc\) on two cores; ²Holdfast 1\.0\.0 on two cores\./)
})

test('a new run keeps only the saved rows of its own commit and host', () => {
  const saved = { set: SET, get: { ...SET, commit: 'def' }, jobs: { ...SET, host: 'eight cores' } }
  assert.deepEqual(rowsFrom(saved, ORIGIN), { set: SET })
})

test('a row is refused if the results lack one of its stores', () => {
  const rounds = [{ perSecond: 1 }]
  const stores = { 'holdfast-1': rounds, kvrocks: rounds }
  assert.throws(() => pickRow(ROWS.set, { SET: stores }), /no "SET" for redis-always/)
  assert.deepEqual(pickRow(ROWS.set, { SET: { ...stores, 'redis-always': [{ perSecond: 2 }] } }), {
    ours: [1],
    peers: { Kvrocks: [1], Redis: [2] },
  })
})
