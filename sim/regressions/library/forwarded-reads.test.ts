/** A view answers a read as the gateway would (docs/internals/design/collections/transactions.md#forwarded-reads). */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { READ_PLANNER } from '../../../src/api/operations/reads/plan-forwarded.ts'
import { CollectionCatalog } from '../../../src/server/collections/collection-catalog.ts'
import { KnownFilters } from '../../../src/server/collections/view-host/known-filters.ts'
import { ViewHost } from '../../../src/server/collections/view-host/view-host.ts'
import { runConnected } from './connect-scenario.ts'

const schema = { tenant: 'string', text: 'string' } as const
const ROWS = ['a', 'a', 'other', 'c'].map((tenant, id) => ({
  id,
  tenant,
  text: id === 3 ? 'x'.repeat(200_000) : `é${id}`,
}))

/** Returns a function that runs a read, and lists the requests that the views have served for it, with their replies. */
function watchViews({
  mock,
}: TestContext): (read: () => Promise<unknown>) => Promise<{ result: unknown; served: string[] }> {
  const asks = mock.method(ViewHost.prototype, 'ask').mock
  return async (read) => {
    asks.resetCalls()
    const result = await read()
    return { result, served: asks.calls.map((call) => `${call.arguments[1].kind} ${call.result?.kind}`) }
  }
}

async function shortReads(db: Database): Promise<(() => Promise<unknown>)[]> {
  const plain = await db.collections.create('plain', { schema })
  const sharded = await db.collections.create('sharded', { schema, shardBy: 'tenant' })
  await Promise.all([plain.insert(ROWS), sharded.insert(ROWS)])
  const where = { tenant: 'a' }
  return [
    () => plain.get([1, 0, 9], { signal: new AbortController().signal }),
    () => plain.query({ filter: 'id < 3', orderBy: { text: 'desc' }, offset: 1, limit: 1, fields: ['text'] }),
    () => plain.count(),
    () => sharded.get([{ tenant: 'other', id: 2 }]),
    () => sharded.query({ where }),
    () => db.transaction(async (tx) => [await tx.collection(plain).getBy(where), tx.attempt]),
    () => db.transaction(async (tx) => [await tx.collection(sharded).count({ where }), tx.attempt]),
  ]
}

for (const nodes of [1, 3])
  test(`the views of ${nodes} nodes answer short reads with the gateway's results`, (t) =>
    runConnected({ seed: 'forwarded', nodes }, async ({ connect, wait }) => {
      const reads = await shortReads(await connect())
      await wait(2_000)
      const [watch, plans] = [watchViews(t), t.mock.method(READ_PLANNER, 'plan').mock]
      for (const read of reads) {
        const forwarded = await watch(read)
        plans.mockImplementationOnce(() => null)
        const declined = await watch(read)
        assert.equal(forwarded.served[0], 'forwarded answered', String(read))
        assert.deepEqual(declined.served.slice(0, 2), ['forwarded declined', 'program executed'])
        assert.deepEqual(forwarded.result, declined.result)
      }
    }))

test('a large read and a read of several shards run once, and an undefined condition is refused', (t) =>
  runConnected({ seed: 'once', nodes: 1 }, async ({ connect, wait }) => {
    const db = await connect()
    await shortReads(db)
    await wait(2_000)
    const [watch, plain] = [watchViews(t), db.collections.get('plain')]
    assert.deepEqual(await watch(() => plain.get([3])), { result: [ROWS[3]], served: ['forwarded executed'] })
    assert.deepEqual(await watch(() => db.collections.get('sharded').get(ROWS.slice(1, 3))), {
      result: ROWS.slice(1, 3),
      served: ['program executed', 'program executed'],
    })
    await assert.rejects(plain.count({ where: { tenant: undefined } as never }), /undefined/)
  }))

test('a sole voter reads a catalog change that it has not copied yet', ({ mock }) =>
  runConnected({ seed: 'catalog', nodes: 1 }, async ({ connect }) => {
    const { collections } = await connect()
    const rows = await collections.create('rows', { schema })
    const reads = mock.method(CollectionCatalog.prototype, 'readNow').mock
    await rows.count()
    const catalog = reads.calls[0]?.this as CollectionCatalog
    const seen: boolean[] = []
    // This runs when the entry is applied, before the reply to its proposal.
    mock.method(catalog, 'refresh', () => seen.push(catalog.readNow()?.aliases.length !== 0))
    await collections.setAlias('alias', 'rows')
    assert.equal(seen.at(-1), true)
  }))

test('a lookup by a unique field is compiled once, and follows writes and schema changes', ({ mock }) =>
  runConnected({ seed: 'prepared', nodes: 1 }, async ({ connect, wait }) => {
    const { collections } = await connect()
    await collections.create('users', {
      schema: { name: 'string?', code: 'integer?' },
      unique: ['name', 'code'],
    })
    const users = collections.get('users')
    const names = ['', 'é😀', 'a', 'a\0', `${'x'.repeat(2_000)}1`, `${'x'.repeat(2_000)}2`]
    await users.insert([...names.map((name, id) => ({ id, name, code: id - 2 })), { id: 9 }])
    await wait(1_000)
    const idBy = async (values: object): Promise<unknown> => (await users.getBy(values as never))?.['id']
    for (const [id, name] of [...names.entries(), ...names.entries()])
      assert.deepEqual([await idBy({ name }), await idBy({ code: id - 2 })], [id, id])
    assert.equal(await idBy({ code: 0.5 }), undefined)
    await users.update([2], { name: 'b' })
    await users.delete([0])
    const compiles = mock.method(KnownFilters.prototype, 'compile').mock
    assert.deepEqual(
      [await idBy({ name: 'a' }), await idBy({ name: 'b' }), await idBy({ code: -2 })],
      [undefined, 2, undefined],
    )
    assert.equal(compiles.callCount(), 0)
    await users.dropIndex('name')
    await users.insert([{ id: 10, name: 'b' }])
    assert.equal((await users.query({ where: { name: 'b' } })).length, 2)
  }))
