/** A read in a batch has the result that it would have alone (docs/internals/design/tables/transactions.md#batches-of-reads). */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { afterTick } from '../../../src/library/after-tick.ts'
import { RemoteHost } from '../../../src/library/remote/remote-host.ts'
import { RemoteTransport } from '../../../src/library/remote/remote-transport.ts'
import { NodeCatalog } from '../../../src/server/tables/catalog/table-catalog.ts'
import { ShardFeed } from '../../../src/server/tables/feeds/shard-feed.ts'
import { ShardReader } from '../../../src/server/tables/reader/shard-reader.ts'
import { ShardView } from '../../../src/state/tables/view/shard-view.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

type Scenario = ConnectScenario & {
  readonly db: Database
  /** Starts reads in one tick. Returns their results or error codes, and the operations that were sent. */
  readonly batch: (start: () => Promise<unknown>[]) => Promise<{ results: unknown[]; sent: string[] }>
}

const read = async (db: Database, name: string): Promise<unknown> =>
  (await db.tables.get(name).get([1]))[0]?.['text']

/** Makes the sole voter obtain each sequence as the nodes of a cluster do, so that a test can delay or change it. */
function requireRounds(mock: TestContext['mock']): void {
  mock.getter(ShardFeed.prototype, 'currentSequence', () => null)
  mock.method(NodeCatalog.prototype, 'readNow', () => null)
}

/** In the tables `a` and `b`, the text of row 1 is the table's name. */
function scenario(
  title: string,
  script: (scenario: Scenario, t: TestContext) => Promise<void>,
  nodes = 1,
): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes }, async (connected) => {
      const calls = t.mock.method(RemoteTransport.prototype, 'call').mock
      const db = await connected.connect()
      for (const text of ['a', 'b'])
        await (await db.tables.create(text, { schema: { text: 'string' } })).insert([{ id: 1, text }])
      await connected.wait(1_000)
      const batch: Scenario['batch'] = async (start) => {
        calls.resetCalls()
        const results = await Promise.all(
          start().map((one) => one.catch((error: { code: string }) => error.code)),
        )
        return { results, sent: calls.calls.map(({ arguments: [name] }) => name) }
      }
      await script({ ...connected, db, batch }, t)
    }),
  )
}

scenario(
  'the reads and previews of a batch are one request to the views',
  async ({ db, batch }, { mock }) => {
    const requests = mock.method(ShardReader.prototype, 'run').mock
    const previewed = (name: string): Promise<unknown> =>
      db.transaction(async (tx) => (await tx.table(name).query({ where: { text: name } }))[0]?.['text'])
    const { results } = await batch(() => [previewed('a'), previewed('b'), previewed('a')])
    assert.deepEqual(results, ['a', 'b', 'a'])
    assert.deepEqual((await batch(() => [read(db, 'b'), db.tables.get('a').count()])).results, ['b', 1])
    const sizes = requests.calls.flatMap(({ arguments: [request] }) =>
      request.kind === 'round' ? [] : request.kind === 'batch' ? request.reads.length : request.kind,
    )
    assert.deepEqual(sizes, [3, 2])
  },
)

scenario('the searches of a batch share its request to the views', async ({ db, batch, wait }, { mock }) => {
  const posts = await db.tables.create('posts', { analyzer: 'standard', schema: {} })
  await posts.insert(['red fox', 'red hen', 'owl'].map((text, id) => ({ id, text })))
  await wait(2_000)
  const requests = mock.method(ShardReader.prototype, 'run').mock
  const search = async (word: string, offset = 0): Promise<unknown> =>
    (await posts.search(word, { offset })).map(({ id }) => id)
  // The gateway runs the search with an offset, but still within the batch.
  assert.deepEqual(await batch(() => [search('red'), read(db, 'a'), search('owl'), search('red', 1)]), {
    results: [[0, 1], 'a', [2], [1]],
    sent: ['readBatch'],
  })
  assert.deepEqual(
    requests.calls.map(({ arguments: [request] }) => request.kind === 'batch' && request.reads.length),
    [3],
  )
})

scenario('a view that is not ready declines only its own reads', async ({ db, batch }, { mock }) => {
  mock.getter(ShardFeed.prototype, 'isIndexing', function (this: ShardFeed) {
    return this.definition.layout?.name === 'b'
  })
  assert.deepEqual(await batch(() => [read(db, 'a'), read(db, 'b'), read(db, 'a')]), {
    results: ['a', 'b', 'a'],
    sent: ['readBatch', 'get'],
  })
})

scenario('an invalid read fails alone', async ({ db, batch }) => {
  const table = db.tables.get('a')
  assert.deepEqual(
    await batch(() => [
      table.query({ filter: '(' }),
      read(db, 'absent'),
      read(db, 'a'),
      table.count({ where: { id: 2 } }),
    ]),
    {
      results: ['parameterInvalid', 'collectionNotFound', 'a', 0],
      sent: ['readBatch', 'query', 'get'],
    },
  )
})

scenario(
  'reads with signals share a batch, and an abort rejects only its own read',
  async ({ db, batch }) => {
    const count = ({ signal }: AbortController): Promise<number> => db.tables.get('a').count({ signal })
    const [kept, early, late] = [new AbortController(), new AbortController(), new AbortController()]
    const abort = async (controller: AbortController): Promise<void> => controller.abort({ code: 'aborted' })
    assert.deepEqual(await batch(() => [count(early), count(kept), abort(early)]), {
      results: ['aborted', 1, undefined],
      sent: ['count'],
    })
    assert.deepEqual(
      await batch(() => [count(late), count(kept), new Promise<void>(afterTick).then(() => abort(late))]),
      { results: ['aborted', 1, undefined], sent: ['readBatch'] },
    )
  },
)

scenario('a batch is cancelled once all its reads have aborted', async ({ db }, { mock }) => {
  const cancels = mock.method(RemoteHost.prototype, 'cancel').mock
  const controllers = [new AbortController(), new AbortController()]
  const reads = Promise.allSettled(controllers.map(({ signal }) => db.tables.get('a').count({ signal })))
  await new Promise<void>(afterTick)
  for (const controller of controllers) {
    assert.equal(cancels.callCount(), 0)
    controller.abort()
  }
  assert.equal(cancels.callCount(), 1)
  await reads
})

scenario('a preview that cannot be encoded fails alone', async ({ db, batch }) => {
  const previewing = (text: unknown): Promise<unknown> =>
    db.transaction((tx) => tx.table('a').update([1], { text }))
  const { results } = await batch(() => [
    previewing(() => {}),
    previewing(new Map()),
    previewing('new'),
    read(db, 'b'),
  ])
  assert.deepEqual(results, ['parameterInvalid', 'parameterInvalid', 1, 'b'])
})

scenario('a large read is sent again alone, even during close()', async ({ db, batch }) => {
  const text = 'x'.repeat(200_000)
  await db.tables.get('b').update([1], { text })
  assert.deepEqual(await batch(() => [read(db, 'b'), read(db, 'a'), db.close()]), {
    results: [text, 'a', undefined],
    sent: ['readBatch', 'get'],
  })
})

scenario(
  'a long read is sent again alone, and then stays out of batches',
  async ({ db, batch }, { mock }) => {
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the view
    const { count } = ShardView.prototype
    mock.method(ShardView.prototype, 'count', function* (this: ShardView, ...args: Parameters<typeof count>) {
      for (let step = 0; step < 100; step++) yield
      return yield* count.apply(this, args)
    })
    const start = (): Promise<unknown>[] => [db.tables.get('a').count(), read(db, 'a'), read(db, 'b')]
    assert.deepEqual(await batch(start), { results: [1, 'a', 'b'], sent: ['readBatch', 'count'] })
    assert.deepEqual(await batch(start), { results: [1, 'a', 'b'], sent: ['count', 'readBatch'] })
  },
)

scenario(
  'a shard without a quorum does not block the reads of other shards',
  async ({ db, wait }, { mock }) => {
    const quorum = Promise.withResolvers<void>()
    requireRounds(mock)
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the reader
    const { nextSequence } = ShardReader.prototype
    let unavailable: string | undefined
    mock.method(ShardReader.prototype, 'nextSequence', async function (this: ShardReader, shard: string) {
      unavailable ??= shard
      if (shard === unavailable) await quorum.promise
      return nextSequence.call(this, shard)
    })
    const blocked = read(db, 'a')
    assert.equal(await Promise.race([read(db, 'b'), wait(1_000)]), 'b')
    quorum.resolve()
    assert.equal(await blocked, 'a')
  },
)

scenario('a denied read or preview fails alone', async ({ cluster, connect, batch }) => {
  const { host, running } = cluster.nodes[0] ?? assert.fail()
  const operator = new RedisClient(cluster.network.attach('operator', createSimClock(cluster.scheduler)))
  await operator.connect(host, REDIS_PORT)
  await operator.call('ACL', 'SETUSER', 'app', 'on', 'nopass', '+@all', '~*')
  for (const [table, name] of Object.entries({ a: 'Query', b: 'Delete' })) {
    const grant = { role: { name: 'public' }, grantor: { privilege: { name } }, type: 0 }
    await running?.milvus.execute('OperatePrivilegeV2', {
      ...grant,
      db_name: 'default',
      collection_name: table,
    })
  }
  const user = await connect(undefined, { username: 'app', password: 'any' })
  assert.deepEqual(await batch(() => [read(user, 'b'), read(user, 'a')]), {
    results: ['permissionDenied', 'a'],
    sent: ['readBatch', 'get'],
  })
  const revealed: unknown[] = []
  const { results, sent } = await batch(() => [
    user.transaction(async (tx) => revealed.push(await tx.table('b').delete([1], { returning: true }))),
    read(user, 'a'),
  ])
  assert.deepEqual([results, sent[0], revealed], [['permissionDenied', 'a'], 'readBatch', []])
})

scenario(
  'a batch follows an alias that has moved since the node copied the catalog',
  async ({ db, batch }, { mock }) => {
    requireRounds(mock)
    await db.tables.setAlias('alias', 'a')
    const known = mock.getter(NodeCatalog.prototype, 'known').mock
    assert.equal(await read(db, 'alias'), 'a')
    const outdated = known.calls.at(-1)?.result ?? assert.fail()
    // The views of a lagging node have the tables of its copy too.
    mock.method(ShardFeed.prototype, 'change', () => {})
    await db.tables.setAlias('alias', 'b')
    known.mockImplementation(() => outdated)
    assert.deepEqual(await batch(() => [read(db, 'alias'), read(db, 'a')]), {
      results: ['b', 'a'],
      sent: ['readBatch', 'get', 'get'],
    })
  },
)

scenario(
  'a batch on any node sees the writes that another has acknowledged',
  async ({ cluster, connect, batch }) => {
    const handles = await Promise.all(cluster.nodes.map(({ host }) => connect(host)))
    for (const [from, writer] of handles.entries())
      for (const [to, reader] of handles.entries()) {
        const text = `${from} to ${to}`
        await writer.tables.get('a').upsert([{ id: 1, text }])
        assert.deepEqual(await batch(() => [read(reader, 'a'), read(reader, 'b')]), {
          results: [text, 'b'],
          sent: ['readBatch'],
        })
      }
  },
  3,
)

scenario('a read waits for a view that is behind its read index', async ({ db, wait }, { mock }) => {
  requireRounds(mock)
  const sequences = mock.method(ShardReader.prototype, 'nextSequence').mock
  await read(db, 'a')
  const applied = await (sequences.calls.at(-1)?.result ?? assert.fail())
  // As on a lagging follower, the read index covers a write that the view receives later.
  sequences.mockImplementation(async () => applied + 1)
  const reads = Promise.all([read(db, 'a'), read(db, 'a')])
  await wait(50)
  await db.tables.get('a').upsert([{ id: 1, text: 'new' }])
  assert.deepEqual(await reads, ['new', 'new'])
})

scenario('a view with an outdated table executes no statement', async ({ db }, { mock }) => {
  mock.method(ShardFeed.prototype, 'change', () => {})
  const table = db.tables.get('a')
  await table.createIndex('text', { unique: true })
  await assert.rejects(table.insert([{ id: 2, text: 'a' }]), { code: 'uniqueViolation' })
})

scenario(
  'reads that are out of step share a batch, but wait only briefly for a slow node',
  async ({ db, batch, wait }, { mock }) => {
    requireRounds(mock)
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the reader
    const { nextSequence } = ShardReader.prototype
    mock.method(ShardReader.prototype, 'nextSequence', async function (this: ShardReader, shard: string) {
      await wait(100)
      return nextSequence.call(this, shard)
    })
    const sentAt = async (...timesMs: number[]): Promise<string[]> =>
      (await batch(() => timesMs.map((ms) => wait(ms).then(() => read(db, 'a'))))).sent
    assert.deepEqual(await sentAt(0, 15, 16), ['get', 'readBatch'])
    assert.deepEqual(await sentAt(0, 15, 30), ['get', 'get', 'get'])
  },
)

scenario(
  'close() commits a transaction that waits for its group',
  async ({ db, connect, wait }, { mock }) => {
    const [written, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const ended = db.transaction(async (tx) => {
      await tx.table('a').update([1], { text: 'new' })
      written.resolve()
      await mayEnd.promise
    })
    await written.promise
    requireRounds(mock)
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the reader
    const { nextSequence } = ShardReader.prototype
    mock.method(ShardReader.prototype, 'nextSequence', async function (this: ShardReader, shard: string) {
      await wait(100)
      return nextSequence.call(this, shard)
    })
    const running = Promise.allSettled([1, 2].map((id) => db.transaction((tx) => tx.table('b').get([id]))))
    await wait(5)
    mayEnd.resolve()
    await wait(5)
    await Promise.all([db.close(), ended, running])
    assert.equal(await read(await connect(), 'a'), 'new')
  },
)

scenario('a write does not overtake a large read of the same tick', async ({ db, batch }) => {
  const [table, text] = [db.tables.get('a'), 'x'.repeat(200_000)]
  await table.update([1], { text })
  assert.deepEqual(
    await batch(() => [read(db, 'a').then((found) => found === text), table.count(), table.delete([1])]),
    {
      results: [true, 1, 1],
      sent: ['get', 'count', 'rowCommits'],
    },
  )
})

scenario('no form of write overtakes a large read whose batch is in flight', async ({ connect, batch }) => {
  const [text, row] = ['x'.repeat(200_000), { id: 1, text: 'new' }]
  const writes: Record<string, (db: Database) => Promise<unknown>> = {
    update: (db) => db.tables.get('a').update([1], { text: 'new' }),
    delete: (db) => db.tables.get('a').delete([1]),
    change: (db) => db.tables.get('a').upsert([row], { returning: true }),
    commit: (db) => db.atomic().upsertRows('a', [row]).commit(),
    transact: (db) => db.transaction((tx) => tx.table('a').upsert([row])),
    drop: (db) => db.tables.drop('a'),
  }
  for (const [operation, write] of Object.entries(writes)) {
    const db = await connect()
    // After this transaction, the next one commits without a preview.
    await db.transaction((tx) => tx.table('a').upsert([row]))
    await db.tables.get('a').update([1], { text })
    const { results, sent } = await batch(() => [
      read(db, 'a').then((found) => found === text),
      read(db, 'b'),
      new Promise<void>(afterTick).then(() => write(db)),
    ])
    assert.deepEqual(sent, ['readBatch', 'get', operation === 'drop' ? 'drop' : 'rowCommits'])
    assert.deepEqual(results.slice(0, 2), [true, 'b'], operation)
  }
})
