/**
 * Three real processes under continuous writes, with a leader that is killed, stopped or frozen. Every write is verified,
 * and each fault rejects unless every client resumes writing while the old leader is down.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { LEADER_CUT, LEADER_FREEZE, LEADER_TERM } from '../../faults/nemesis/faults/leader-faults.ts'
import { createWorld, type NemesisWorld } from '../../faults/nemesis/nemesis-world.ts'
import { powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import { repeatFault } from '../../faults/nemesis/repeat-fault.ts'

/** The maximum allowed drain timeout, so that a node that waits for it cannot be mistaken for a slow one. */
const DRAIN_TIMEOUT_MS = 60_000

describe('failover', { skip: (await powerLossUnavailable()) ?? false }, () => {
  let world: NemesisWorld
  before(async () => {
    const flags = [`--drain-timeout=${DRAIN_TIMEOUT_MS}ms`]
    world = await createWorld({ nodes: 3, seed: 1, usesNamespaces: false, ignoresFsync: false, flags })
  })
  after(() => world?.destroy())

  test('kill -9 and power loss of the leader: no acknowledged write is lost or applied twice', async () => {
    assert.deepEqual(await repeatFault(world, LEADER_CUT, 3, 1), [])
  })

  test('on SIGTERM the leader exits with 0 before the drain timeout, and clients of other nodes see no error', async () => {
    const startMs = performance.now()
    const stopMs = Promise.race(world.cluster.nodes.map((node) => node.exited)).then(
      () => performance.now() - startMs,
    )
    assert.deepEqual(await repeatFault(world, LEADER_TERM, 1, 2), [])
    assert.ok((await stopMs) < DRAIN_TIMEOUT_MS, 'the leader waited for the drain timeout')
  })

  test('a frozen leader is replaced, and serves no stale read after it resumes', async () => {
    assert.deepEqual(await repeatFault(world, LEADER_FREEZE, 1, 3), [])
  })
})
