/** A view answers a read as the gateway would (docs/internals/design/tables/transactions.md#forwarded-reads). */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { READ_PLANNER } from '../../../src/api/operations/reads/plan-read.ts'
import { NodeCatalog } from '../../../src/server/tables/catalog/table-catalog.ts'
import { ViewHost } from '../../../src/server/views/view-host.ts'
import { BoundFilter } from '../../../src/state/tables/filter/bound-filter.ts'
import { KEY_BYTES_MAX } from '../../../src/state/tables/scalar-index/key-encoding.ts'
import { createSimRandom } from '../../world/random.ts'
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
  const plain = await db.tables.create('plain', { schema })
  const sharded = await db.tables.create('sharded', { schema, shardBy: 'tenant' })
  await Promise.all([plain.insert(ROWS), sharded.insert(ROWS)])
  const where = { tenant: 'a' }
  const { next } = await plain.page({ where, limit: 1 })
  return [
    () => plain.get([1, 0, 9], { signal: new AbortController().signal }),
    () => plain.query({ filter: 'id < 3', orderBy: { text: 'desc' }, offset: 1, limit: 1, fields: ['text'] }),
    () => plain.count(),
    () => plain.page({ where, orderBy: { text: 'desc' }, limit: 1 }),
    () => plain.page({ where, after: next }),
    () => db.transaction(async (tx) => [await tx.table(plain).aggregate({ where, max: 'text' }), tx.attempt]),
    () => sharded.get([{ tenant: 'other', id: 2 }]),
    () => sharded.query({ where }),
    () => db.transaction(async (tx) => [await tx.table(plain).getBy(where), tx.attempt]),
    () => db.transaction(async (tx) => [await tx.table(sharded).count({ where }), tx.attempt]),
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

for (const nodes of [1, 3])
  test(`the views of ${nodes} nodes answer searches with the gateway's hits`, (t) =>
    runConnected({ seed: 'searches', nodes }, async ({ connect, wait }) => {
      const db = await connect()
      const options = {
        dimension: 2,
        metric: 'L2',
        analyzer: 'standard',
        schema: { tenant: 'string', body: 'string', until: 'date?' },
        expiryField: 'until',
      } as const
      const plain = await db.tables.create('plain', options)
      const sharded = await db.tables.create('sharded', { ...options, shardBy: 'tenant' })
      const rows = ROWS.map(({ id, tenant, text }) => ({
        id,
        tenant,
        body: text,
        text: `word ${id}`,
        vector: [id, 0],
      }))
      await Promise.all([plain.insert(rows), sharded.insert(rows)])
      await wait(2_000)
      await plain.update([1], { until: new Date(1) })
      await wait(200)
      const [watch, plans] = [watchViews(t), t.mock.method(READ_PLANNER, 'plan').mock]
      const where = { tenant: 'a' }
      const searches: [search: () => Promise<{ id: unknown }[]>, ids: number[], reply: string][] = [
        [() => plain.search([0, 0], { fields: [] }), [0, 2, 3], 'answered'],
        [() => plain.search(Float32Array.of(2, 0), { limit: 1 }), [2], 'answered'],
        [() => plain.search('word', { where }), [0], 'answered'],
        [() => sharded.search([9, 0], { where }), [1, 0], 'answered'],
        [() => plain.search([9, 0]), [3, 2, 0], 'hits'],
      ]
      for (const [search, ids, reply] of searches) {
        const forwarded = await watch(search)
        plans.mockImplementationOnce(() => null)
        const declined = await watch(search)
        assert.deepEqual(forwarded.served, [`forwarded ${reply}`], String(search))
        assert.deepEqual(declined.served, ['forwarded declined', 'search hits'])
        assert.deepEqual(forwarded.result, declined.result)
        assert.deepEqual(
          (await search()).map(({ id }) => id),
          ids,
        )
      }
      for (const search of [() => plain.search([0, 0], { offset: 1 }), () => sharded.search([0, 0])])
        assert.deepEqual(new Set((await watch(search)).served), new Set(['search hits']))
      await assert.rejects(plain.search([0]), /the search vector has 1 dimensions/)
      await assert.rejects(plain.search([0, 0], { filter: 'id <' }), /cannot parse expression/)
    }))

test('the views answer a read after the writes of its transaction, and a read of a snapshot', (t) =>
  runConnected({ seed: 'transactions', nodes: 1 }, async ({ connect, wait }) => {
    const db = await connect()
    await shortReads(db)
    await wait(2_000)
    const [watch, where, added] = [watchViews(t), { tenant: 'a' }, { id: 7, tenant: 'a', text: 'new' }]
    const answered = (...result: unknown[]) => ({ result, served: ['forwarded answered'] })
    for (const [name, key] of [
      ['plain', 0],
      ['sharded', { id: 0, ...where }],
    ] as const)
      await db.transaction(
        async (snapshot) => {
          const before = snapshot.table(name)
          await before.count({ where })
          await db.transaction(async (tx) => {
            await tx.table(name).insert([added])
            await tx.table(name).delete([key])
            assert.deepEqual(await watch(() => tx.table(name).query({ where })), answered(ROWS[1], added))
          })
          assert.deepEqual(await watch(() => before.query({ where })), answered(ROWS[0], ROWS[1]))
          assert.deepEqual(await watch(() => before.get([key])), answered(ROWS[0]))
        },
        { readOnly: true },
      )
  }))

test('a large read and a read of several shards run once, and an undefined condition is refused', (t) =>
  runConnected({ seed: 'once', nodes: 1 }, async ({ connect, wait }) => {
    const db = await connect()
    await shortReads(db)
    await wait(2_000)
    const [watch, plain] = [watchViews(t), db.tables.get('plain')]
    assert.deepEqual(await watch(() => plain.get([3])), { result: [ROWS[3]], served: ['forwarded executed'] })
    const keys = ROWS.slice(1, 3).map(({ tenant, id }) => ({ tenant, id }))
    assert.deepEqual(await watch(() => db.tables.get('sharded').get(keys)), {
      result: ROWS.slice(1, 3),
      served: ['program executed', 'program executed'],
    })
    await assert.rejects(plain.count({ where: { tenant: undefined } as never }), /undefined/)
  }))

test('a sole voter reads a catalog change that it has not copied yet', ({ mock }) =>
  runConnected({ seed: 'catalog', nodes: 1 }, async ({ connect }) => {
    const { tables } = await connect()
    const rows = await tables.create('rows', { schema })
    const reads = mock.method(NodeCatalog.prototype, 'readNow').mock
    await rows.count()
    const catalog = reads.calls[0]?.this as NodeCatalog
    const seen: boolean[] = []
    // This runs when the entry is applied, before the reply to its proposal.
    mock.method(catalog, 'refresh', () => seen.push(catalog.readNow()?.aliases.length !== 0))
    await tables.setAlias('alias', 'rows')
    assert.equal(seen.at(-1), true)
  }))

test('a lookup by a unique field is compiled once, and follows writes and schema changes', ({ mock }) =>
  runConnected({ seed: 'prepared', nodes: 1 }, async ({ connect, wait }) => {
    const { tables } = await connect()
    await tables.create('users', {
      schema: { name: 'string?', code: 'integer?' },
      unique: ['name', 'code'],
    })
    const users = tables.get('users')
    const names = ['', 'é😀', 'a', 'a\0', `${'x'.repeat(2_000)}1`, `${'x'.repeat(2_000)}2`]
    await users.insert([...names.map((name, id) => ({ id, name, code: id - 2 })), { id: 9 }])
    await wait(1_000)
    const idBy = async (values: object): Promise<unknown> => (await users.getBy(values as never))?.['id']
    for (const [id, name] of [...names.entries(), ...names.entries()])
      assert.deepEqual([await idBy({ name }), await idBy({ code: id - 2 })], [id, id])
    assert.equal(await idBy({ code: 0.5 }), undefined)
    await users.update([2], { name: 'b' })
    await users.delete([0])
    const compiles = mock.method(BoundFilter.prototype, 'compile').mock
    assert.deepEqual(
      [await idBy({ name: 'a' }), await idBy({ name: 'b' }), await idBy({ code: -2 })],
      [undefined, 2, undefined],
    )
    assert.equal(compiles.callCount(), 0)
    await users.dropIndex('name')
    await users.insert([{ id: 10, name: 'b' }])
    assert.equal((await users.query({ where: { name: 'b' } })).length, 2)
  }))

test('a prepared query returns the rows that a scan returns, also from a snapshot', ({ mock }) =>
  runConnected({ seed: 'equalities', nodes: 1 }, async ({ connect, wait }) => {
    const db = await connect()
    const random = createSimRandom(1)
    const below = (end: number): number => Math.floor(random.next() * end)
    const fields = { team: 'integer', role: 'string', rank: 'integer?', name: 'string' } as const
    const indexed = await db.tables.create('indexed', {
      schema: fields,
      indexes: ['role', ['team', 'rank'], ['role', 'team', 'name']],
    })
    const scanned = await db.tables.create('scanned', { schema: fields })
    // Team 0 has nulls, team 1 has many ties, and some names differ only beyond the length of an index key.
    const write = async (count: number): Promise<void> => {
      const rows = Array.from(new Set(Array.from({ length: count }, () => below(4_000))), (id) => {
        const team = below(20)
        const rank = team === 0 && id % 9 === 0 ? null : below(team === 1 ? 5 : 1e6) - 2
        return {
          id,
          team,
          rank,
          role: `é${below(3)}`,
          name: `${'x'.repeat(below(2) * KEY_BYTES_MAX)}${below(50)}`,
        }
      })
      await Promise.all([indexed.upsert(rows), scanned.upsert(rows)])
    }
    await write(3_500)
    await wait(1_000)
    const orders = [
      {},
      { rank: 'asc' },
      { rank: 'desc' },
      { name: 'desc' },
      { rank: 'desc', id: 'desc' },
    ] as const
    for (let round = 0; round < 4; round++)
      await db.transaction(
        async (tx) => {
          for (let step = 0; step < 30; step++) {
            const [team, role] = [below(4), `é${below(4)}`]
            const where = random.pick([{ team }, { team, role }, { role }, { rank: 1, team }])
            const query = { where, orderBy: random.pick(orders), limit: random.pick([1, 7, 300]), fields: [] }
            assert.deepEqual(await indexed.query(query), await scanned.query(query), JSON.stringify(query))
            assert.deepEqual(await tx.table(indexed).query(query), await tx.table(scanned).query(query))
            if (step === 20) await write(300)
          }
        },
        { readOnly: true },
      )
    const compiles = mock.method(BoundFilter.prototype, 'compile').mock
    await indexed.query({ where: { team: 3 }, orderBy: { rank: 'desc' }, limit: 20 })
    await indexed.query({ where: { team: 3, role: 'é1' } })
    assert.equal(compiles.callCount(), 0)
  }))
