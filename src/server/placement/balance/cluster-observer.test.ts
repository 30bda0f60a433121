/** Tests when the control leader declares a node dead. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeReplicaId } from '../../../base/ids.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import { BALANCE_DEFAULTS } from './balance-options.ts'
import { ClusterObserver, ROUND_MS } from './cluster-observer.ts'

const nodes = [1, 2, 3].map((replicaId) => ({ replicaId, leaving: null }))
const CATALOG = { nodes, groups: [] } as unknown as Catalog
const OPTIONS = { ...BALANCE_DEFAULTS, deadNodeMs: 20_000 }

/** Nodes 1 and 2 report, and node 1 has no connection to node 3. Returns the liveness of node 3 in the last round. */
function watch(observer: ClusterObserver, fromMs: number, toMs: number, isSeenBySecond = false): unknown {
  let verdict: unknown
  for (let nowMs = fromMs; nowMs <= toMs; nowMs += ROUND_MS) {
    for (const [node, peers] of [
      [1, [2]],
      [2, isSeenBySecond ? [1, 3] : [1]],
    ] as const) {
      const report = {
        connected: peers.map(makeReplicaId),
        availableBytes: 1,
        isDiskFull: false,
        isDiskSlow: false,
        led: [],
      }
      observer.record(makeReplicaId(node), report, nowMs)
    }
    verdict = observer.observe(CATALOG, nowMs).nodes.get(makeReplicaId(3))?.liveness
  }
  return verdict
}

test('a new leader waits the full dead-node timeout, however late its term starts', () => {
  const observer = new ClusterObserver(OPTIONS)
  assert.equal(watch(observer, 900_000, 910_000), 'unreachable')
  assert.equal(watch(observer, 910_500, 919_500), 'down')
  assert.equal(watch(observer, 920_000, 920_000), 'dead')
})

test('a node that any peer reaches is alive, and its timeout starts again', () => {
  const observer = new ClusterObserver(OPTIONS)
  assert.equal(watch(observer, 0, 19_000), 'down')
  assert.equal(watch(observer, 19_500, 60_000, true), 'up')
  assert.equal(watch(observer, 60_500, 62_000), 'unreachable')
})

test('a stall of the leader does not count towards the dead-node timeout', () => {
  const observer = new ClusterObserver(OPTIONS)
  watch(observer, 0, 1_000)
  assert.equal(watch(observer, 600_000, 601_000), 'unreachable')
})
