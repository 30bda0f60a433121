/** A node without replicas sees no elections and reads views on other nodes, so it must notice a silent replica by itself. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FAULTS } from '../../availability/partial-faults.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { runConnected } from '../library/connect-scenario.ts'

test('a gateway without replicas leaves a frozen replica within half a second', () =>
  runConnected({ seed: 'silent replica', nodes: 4 }, async ({ cluster, connect, wait }) => {
    const holders = cluster.nodes.filter(({ replicas }) => replicas.some(({ group }) => group === 1))
    const gateway = cluster.nodes.find((node) => !holders.includes(node)) as SimNode
    // The client must not hide the wait by repeating its call.
    const db = await connect(gateway.host, { attemptTimeoutMs: 10_000 })
    const table = await db.tables.create('notes', { dimension: 2 })
    await table.insert([{ id: 1, vector: [1, 0] }])
    // The gateway avoids a frozen leader before it sends the read, so the replica that it prefers must also freeze as a follower.
    for (const victim of holders.flatMap((holder) => [holder, holder])) {
      const thaw = FAULTS.frozenProcess({ cluster, victim, peer: gateway, forMs: 0 })
      const startedMs = cluster.scheduler.nowMs
      assert.equal((await table.search([1, 0])).length, 1)
      assert(cluster.scheduler.nowMs - startedMs < 500, `a search waited for ${victim.host}`)
      thaw()
      await wait(1_000)
    }
  }))

test('a gateway without replicas leaves a follower that is cut off from its leader within half a second', () =>
  runConnected({ seed: 'lagging replica', nodes: 4 }, async ({ cluster, connect, wait }) => {
    const holders = cluster.nodes.filter(({ replicas }) => replicas.some(({ group }) => group === 1))
    const gateway = cluster.nodes.find((node) => !holders.includes(node)) as SimNode
    const db = await connect(gateway.host, { attemptTimeoutMs: 10_000 })
    const table = await db.tables.create('notes', { dimension: 2 })
    // Each replica follows once, so the one that the gateway prefers lags too.
    for (const [id, victim] of holders.entries()) {
      const leader = holders[(id + 1) % holders.length] as SimNode
      const target = leader.replicas[0]?.raft.id ?? assert.fail('no replica')
      for (const { raft } of cluster.nodes.flatMap(({ replicas }) => replicas))
        if (raft.role === 'leader' && raft.id !== target) raft.transferLeadership(target)
      await wait(200)
      const heal = FAULTS.brokenLink({ cluster, victim, peer: leader, forMs: 0 })
      await table.insert([{ id, vector: [1, 0] }])
      const startedMs = cluster.scheduler.nowMs
      const counts = await Promise.all([
        table.search([1, 0]).then(({ length }) => length),
        db.transaction((tx) => tx.table('notes').count(), { readOnly: true }),
      ])
      assert.deepEqual(counts, [id + 1, id + 1])
      const waitedMs = cluster.scheduler.nowMs - startedMs
      assert(waitedMs < 500, `a read waited ${waitedMs} ms for ${victim.host}`)
      heal()
      await wait(1_000)
    }
  }))

test('a read-only transaction keeps its snapshot when a replica that it has left wakes up', () =>
  runConnected({ seed: 'silent replica', nodes: 4 }, async ({ cluster, connect, wait }) => {
    const holders = cluster.nodes.filter(({ replicas }) => replicas.some(({ group }) => group === 1))
    const gateway = cluster.nodes.find((node) => !holders.includes(node)) as SimNode
    const db = await connect(gateway.host, { attemptTimeoutMs: 10_000 })
    const table = await db.tables.create('notes', { schema: {} })
    for (const [id, victim] of holders.flatMap((holder) => [holder, holder]).entries()) {
      const thaw = FAULTS.frozenProcess({ cluster, victim, peer: gateway, forMs: 0 })
      const counts = await db.transaction(
        async (tx) => {
          const startedMs = cluster.scheduler.nowMs
          const before = await tx.table('notes').count()
          assert(cluster.scheduler.nowMs - startedMs < 1_000, `the first read waited for ${victim.host}`)
          await table.insert([{ id }])
          // The replica now finds the request to open a snapshot in its socket.
          thaw()
          await wait(2_000)
          return [before, await tx.table('notes').count()]
        },
        { readOnly: true },
      )
      assert.deepEqual(counts, [id, id], victim.host)
    }
  }))
