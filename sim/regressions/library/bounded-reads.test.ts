/** The staleness of Milvus' consistency levels (docs/clients/milvus.md). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StorageError } from '../../../src/base/errors/errors.ts'
import { ConsistencyLevel } from '../../../src/state/tables/request/read-plans.ts'
import { countRequest, queryRequest } from '../../workloads/rows/row-messages.ts'
import { runConnected } from './connect-scenario.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }

type Reply = { readonly status: { readonly code: number } }

test('an isolated node serves Bounded reads for at most 5 s, and Eventually reads without a bound', () =>
  runConnected({ seed: 'bounded', nodes: 3, node }, async ({ cluster, connect, wait }) => {
    const db = await connect('n1,n2')
    const rows = await db.tables.create('rows', { schema: { serial: 'integer' } })
    await rows.insert([{ id: 1, serial: 1 }])
    const { milvus } = cluster.nodes[2]?.running ?? assert.fail('the node is not running')
    const served = (consistency_level: number): Promise<boolean[]> =>
      Promise.all(
        [queryRequest('rows', null), countRequest('rows', null)].map(async (request) => {
          try {
            const reply = await milvus.execute('Query', { ...request, consistency_level }, () => undefined)
            assert.equal((reply as Reply).status.code, 0)
            return true
          } catch (error) {
            if (error instanceof StorageError && error.name === 'noLeader') return false
            throw error
          }
        }),
      )
    // A steady flow of reads renews the bound in the background.
    for (let second = 0; second < 8; second++) {
      await wait(1_000)
      const startMs = cluster.scheduler.nowMs
      assert.deepEqual(await served(ConsistencyLevel.bounded), [true, true])
      if (second > 0) assert.equal(cluster.scheduler.nowMs, startMs)
    }
    cluster.network.partition([['n1', 'n2'], ['n3']])
    assert.deepEqual(await served(ConsistencyLevel.bounded), [true, true])
    await wait(5_000)
    assert.deepEqual(await served(ConsistencyLevel.bounded), [false, false])
    assert.deepEqual(await served(ConsistencyLevel.eventually), [true, true])
    cluster.network.heal()
    await wait(5_000)
    assert.deepEqual(await served(ConsistencyLevel.bounded), [true, true])
  }))
