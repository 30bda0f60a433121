/** Commits in the call order of a handle: with filters, beside row updates, and on a full disk. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createExecutor } from '../../../src/api/operations/executor.ts'
import type { NodeOperations } from '../../../src/api/operations/table.ts'
import { createPolicy } from '../../../src/library/handle-policy.ts'
import { CallRouter } from '../../../src/library/handle-transport.ts'
import type { NodeTransport } from '../../../src/library/transport.ts'
import type { RunningNode } from '../../../src/server/node/node-options.ts'
import { runConnected } from './connect-scenario.ts'

const ROWS = { dimension: 2, schema: { version: 'integer' } } as const

test('the filter of a commit sees the rows of all earlier commits, also after a lost reply', () =>
  runConnected({ seed: 'filters', nodes: 3 }, async ({ connect, loseNextReply }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', ROWS)
    const write = (version: number) => {
      const commit = db.atomic()
      if (version % 3 > 0) commit.deleteManyRows(rows, { filter: 'version >= 0' })
      commit.upsertRows(rows, [{ id: version, vector: [1, 1], version }])
      return commit.command('APPEND', 'versions', version).commit()
    }
    await write(0)
    await Promise.all([1, 2, 3, 4].map(write))
    assert.deepEqual(await rows.query({ limit: 9, fields: ['id'] }), [{ id: 4 }])
    loseNextReply()
    await Promise.all([5, 6, 7, 8, 9, 10].map(write))
    assert.deepEqual(await rows.query({ limit: 9, fields: ['id'] }), [{ id: 10 }])
    assert.equal(await db.keys.get('versions'), '012345678910')
  }))

test('a stream of commits to a row does not starve an update of that row', () =>
  runConnected(
    {
      seed: 'starvation',
      nodes: 3,
      diskLatencyMs: (_random, operation) => (operation === 'datasync' ? 60 : 0.1),
    },
    async ({ connect, wait }) => {
      const db = await connect()
      const rows = await db.tables.create('rows', ROWS)
      const commits: Promise<unknown>[] = []
      let update: Promise<unknown> | undefined
      let version = 0
      for (const state = { isUpdated: false }; !state.isUpdated; await wait(20)) {
        assert(++version < 200, 'the update is still waiting')
        commits.push(
          db
            .atomic()
            .upsertRows(rows, [{ id: 1, vector: [1, 1], version }])
            .commit(),
          db.atomic().set('version', version).commit(),
        )
        if (version === 10)
          update = rows.update([1], { vector: [2, 2] }).finally(() => (state.isUpdated = true))
      }
      await Promise.all(commits)
      assert.deepEqual([await update, (await rows.get([1]))[0]?.version], [1, version])
    },
  ))

test('while the WAL refuses writes, reads between commits succeed, and the commits fail with a hint', () =>
  runConnected({ seed: 'full disk', nodes: 1 }, async ({ cluster, connect, wait }) => {
    const db = await connect()
    await db.keys.set('k', 'v')
    const revision = await db.keys.revision('k')
    cluster.nodes[0]?.disk.setCapacity(0)
    await assert.rejects(db.keys.set('large', 'x'.repeat(4_000_000)))
    await wait(100)
    const node = cluster.nodes[0]?.running as RunningNode
    const execute = createExecutor({
      node,
      toStoreUrl: String,
      principal: node.access.system,
      origin: { protocol: 'redis', address: '' },
      keys: node.openKeySession(),
    })
    const options = { database: '', requestId: null, signal: undefined }
    const embedded = () => [
      execute('rowCommits', [[['commit', [], [['set', 'k', 'new']], []]]], options),
      execute('command', [['get', 'k']], options),
      execute('revision', ['k'], options),
    ]
    const remote = () => [db.atomic().set('k', 'new').commit(), db.keys.get('k'), db.keys.revision('k')]
    for (const calls of [embedded, remote]) {
      const results = await Promise.all(
        [...calls(), ...calls()].map((call) =>
          call.catch(({ hint }: { hint?: string }) => /space/.test(hint ?? '')),
        ),
      )
      assert.deepEqual(results, [true, 'v', revision, true, 'v', revision], calls.name)
    }
  }))

test('batching does not reorder a row write and a commit of the same row', () =>
  runConnected({ seed: 'batching', nodes: 1 }, async ({ cluster, connect }) => {
    const rows = await (await connect()).tables.create('rows', ROWS)
    const node = cluster.nodes[0]?.running ?? assert.fail()
    const execute = createExecutor({
      node,
      toStoreUrl: String,
      principal: node.access.system,
      origin: { protocol: 'milvus', address: '' },
      keys: node.openKeySession(),
    })
    // As in the thread of open(), each call starts after the microtasks of the previous one.
    let turn = Promise.resolve()
    const call = (operation: keyof NodeOperations, ...args: unknown[]): Promise<unknown> => {
      turn = turn.then(() => new Promise((resolve) => process.nextTick(resolve)))
      return turn.then(() =>
        execute(operation, args, { database: 'default', requestId: null, signal: undefined }),
      )
    }
    const transport = new CallRouter({ call } as NodeTransport, createPolicy({}))
    const row = { id: 1, vector: [1, 1], version: 1 }
    await Promise.all([
      transport.call('change', ['Upsert', 'rows', [row]]),
      transport.call('commit', [], [], [['Delete', 'rows', [1]]]),
    ])
    assert.deepEqual(await rows.get([1]), [])
    await Promise.all([
      transport.call('commit', [], [], [['Upsert', 'rows', [row]]]),
      transport.call('change', ['Delete', 'rows', [1]]),
    ])
    assert.deepEqual(await rows.get([1]), [])
  }))
