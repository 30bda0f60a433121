/** Typed collections, updates, ordering, iteration, JSON and bytes. The expected compiler errors are type tests. */
import assert from 'node:assert/strict'
import type { Database, RowOf, TypedCollection, TypedOptions } from 'holdfast'

/** Compiles only if the two types are identical. */
function sameType<Expected>() {
  return <Actual>(
    value: Actual,
    ..._proof: (<T>() => T extends Actual ? 1 : 2) extends <T>() => T extends Expected ? 1 : 2 ? [] : [never]
  ): Actual => value
}

const BOOKS = {
  dimension: 2,
  analyzer: 'english',
  id: 'string',
  schema: {
    year: 'integer',
    added: 'date',
    sold: 'bigint?',
    price: 'number?',
    isSigned: 'boolean?',
    tags: 'string[]?',
    meta: 'json?',
  },
} as const

const book = (id: string, year: number) => ({
  id,
  vector: [1, year],
  text: `the book ${id}`,
  year,
  added: new Date(Date.UTC(year, 0, 2, 3, 4, 5, 678)),
})
const UNSET = { sold: null, price: null, isSigned: null, tags: null, meta: null }
const idsOf = <Key>(rows: readonly { id: Key }[]): Key[] => rows.map(({ id }) => id)

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) all.push(item)
  return all
}

export const TYPED_CASES: Readonly<Record<string, (db: Database) => Promise<void>>> = {
  async 'a schema types the rows, and every read returns those types'({ tables }) {
    const books: TypedCollection<typeof BOOKS> = await tables.create('typed_books', BOOKS)
    const full = { ...book('a', 1969), sold: 7n, price: 0.1, isSigned: true, tags: ['x'], meta: { n: [1] } }
    assert.deepEqual(sameType<string[]>()(await books.insert([full, book('b', 2001)])), ['a', 'b'])
    const rows = sameType<RowOf<typeof BOOKS>[]>()(await books.get(['a', 'b']))
    assert.deepEqual(rows, [full, { ...book('b', 2001), ...UNSET }])
    assert.deepEqual(await collect(books.scan()), rows)
    const picked = { id: 'a', added: full.added }
    const [hit] = await books.search([1, 1969], { fields: ['added'], filter: 'year < 2000' })
    assert.ok(hit)
    assert.equal(sameType<string>()(hit.id), 'a')
    assert.deepEqual(sameType<{ id: string; added: Date }>()(hit.row), picked)
    assert.deepEqual(await books.get(['a'], { fields: ['added'] }), [picked])
    const [fused] = await books.hybridSearch([[1, 1969], 'book'], { fields: ['sold'], filter: 'sold > 1' })
    assert.deepEqual(fused?.row, { id: 'a', sold: 7n })
    // @ts-expect-error the field was not selected
    assert.equal(hit.row.year, undefined)
    const values = { since: full.added, times: [full.added] }
    assert.deepEqual(idsOf(await books.query({ filter: 'added > {since}', values })), ['b'])
    const later = async (since: Date) =>
      idsOf(await books.search([1, 1], { filter: 'added > {since}', values: { since } }))
    assert.deepEqual([await later(full.added), await later(new Date('2002-01-01'))], [['b'], []])
    assert.deepEqual(idsOf(await books.query({ filter: '{since} >= added && added in {times}', values })), [
      'a',
    ])
  },

  async 'what fails to compile is also refused at run time'({ tables }) {
    const books = await tables.create('strict_books', BOOKS)
    const row = book('a', 1)
    // @ts-expect-error misspelt field
    await assert.rejects(books.query({ limit: 1, fields: ['txet'] }), /no field 'txet'/)
    // @ts-expect-error misspelt field
    await assert.rejects(books.insert([{ ...row, yaer: 1 }]), /no field 'yaer'/)
    // @ts-expect-error misspelt field
    await assert.rejects(books.query({ limit: 1, orderBy: { yaer: 'asc' } }), /yaer/)
    // @ts-expect-error wrong type
    await assert.rejects(books.insert([{ ...row, year: '1' }]), /'year' of row 0 must be a safe integer/)
    // @ts-expect-error required field
    await assert.rejects(books.insert([{ ...row, added: undefined }]), /'added'/)
    // @ts-expect-error required field
    await assert.rejects(books.update(['a'], { year: null }), /'year' cannot be null/)
    // @ts-expect-error primary key
    await assert.rejects(books.update(['a'], { id: 'b' }), /cannot change the primary key/)
    await assert.rejects(
      // @ts-expect-error unknown type
      tables.create('bad', { dimension: 2, schema: { a: 'strng' } }),
      /one of string,/,
    )
    await assert.rejects(books.insert([{ ...row, added: new Date(Number.NaN) }]), /invalid Date/)
    await assert.rejects(tables.create('bad', { dimension: 2, schema: { id: 'string' } }), /omit it/)
    assert.equal(await books.count(), 0)
  },

  async 'create() adds optional fields to an existing collection and refuses other changes'({ tables }) {
    const first = { dimension: 2, id: 'auto', schema: { title: 'string' } } as const
    const before = await tables.create('evolving', first)
    const ids = sameType<number[]>()(await before.insert([{ vector: [1, 2], title: 't' }]))
    const second = { ...first, schema: { title: 'string', seen: 'date?' } } as const
    const [after] = await Promise.all([tables.create('evolving', second), tables.create('evolving', second)])
    assert.deepEqual(await after.get(ids, { fields: ['seen'] }), [{ id: ids[0], seen: null }])
    assert.equal(await after.update(ids, { seen: new Date(5) }), 1)
    assert.deepEqual(await after.get(ids), [{ id: ids[0], vector: [1, 2], title: 't', seen: new Date(5) }])
    await tables.create('evolving', first)
    const changed: TypedOptions['schema'][] = [
      { title: 'integer' },
      { title: 'string?' },
      { title: 'string', more: 'string' },
    ]
    for (const schema of changed)
      await assert.rejects(tables.create('evolving', { ...first, schema }), { code: 'collectionExists' })
  },

  async 'get() types a collection without a schema, and a read rejects a row that does not fit'({ tables }) {
    const loose = await tables.create<{ id: number; vector: number[]; at?: unknown }>('loose', {
      dimension: 2,
    })
    const at = new Date(1_000)
    await loose.insert([
      { id: 1, vector: [1, 2], at },
      { id: 2, vector: [1, 2] },
    ])
    const [stored] = await loose.get([1])
    assert.equal(stored?.at, at.toISOString())
    const options = { dimension: 2, schema: { at: 'date' } } as const
    const typed = tables.get('loose', options)
    assert.deepEqual(await typed.query({ filter: 'at >= {at}', values: { at } }), [
      { id: 1, vector: [1, 2], at },
    ])
    await assert.rejects(typed.get([2]), {
      code: 'schemaMismatch',
      message: /row 2 .* no value in field 'at'/,
    })
    await assert.rejects(tables.create('loose', { dimension: 2, schema: { at: 'date?' } }), {
      code: 'collectionExists',
    })
  },

  async 'a typed handle requires its fields on a collection that does not'(db) {
    await db.tables.create('lax_dynamic', { dimension: 2 })
    await db.tables.create('lax_nullable', { dimension: 2, schema: { n: 'integer?' } })
    for (const name of ['lax_dynamic', 'lax_nullable']) {
      const typed = db.tables.get(name, { dimension: 2, schema: { n: 'integer' } })
      await typed.insert([{ id: 1, vector: [1, 2], n: 7 }])
      const incomplete = [{ id: 1, vector: [1, 2] }] as never
      for (const write of [
        () => typed.insert(incomplete),
        () => typed.upsert(incomplete),
        () => typed.update([1], { n: null } as never),
        () => db.atomic().upsertRows(typed, incomplete).commit(),
      ])
        await assert.rejects(write, { code: 'parameterInvalid', message: /'n' of row 0 must have a value/ })
      await typed.update([1], { vector: [3, 4] })
      assert.deepEqual(await typed.get([1]), [{ id: 1, vector: [3, 4], n: 7 }])
    }
  },

  async 'update() changes some fields, never inserts, and is a compare-and-set'({ tables }) {
    const books = await tables.create('updated_books', BOOKS)
    await books.insert([{ ...book('a', 1), price: 5, tags: ['x'] }, book('b', 2)])
    assert.equal(await books.update(['a', 'missing'], { price: null, text: 'a manual', vector: [3, 4] }), 1)
    assert.deepEqual(await books.get(['a', 'missing']), [
      { ...book('a', 1), ...UNSET, tags: ['x'], text: 'a manual', vector: [3, 4] },
    ])
    assert.deepEqual(idsOf(await books.search('manuals')), ['a'])
    assert.deepEqual(
      [await books.update([], { year: 0 }), await books.updateMany({ filter: 'year > 0' }, { sold: 1n })],
      [0, 2],
    )
    const claims = await Promise.all(
      [3, 4, 5, 6].map((year) => books.updateMany({ filter: 'year == 2' }, { year })),
    )
    assert.deepEqual(
      claims.toSorted((a, b) => a - b),
      [0, 0, 0, 1],
    )
    assert.equal((await books.get(['b']))[0]?.year, 3 + claims.indexOf(1))
    await assert.rejects(books.updateMany({ filter: '' }, { year: 0 }), /requires a filter/)
    const loose = await tables.create('updated_loose', { dimension: 2 })
    await loose.insert([{ id: 1, vector: [1, 2], a: 1, b: 2 }])
    await Promise.all([loose.update([1], { a: 3 }), loose.update([1], { c: 4 })])
    assert.deepEqual(await loose.get([1]), [{ id: 1, vector: [1, 2], a: 3, b: 2, c: 4 }])
  },

  async 'query() orders by several fields, and scan() goes past the limit of a query'({ tables }) {
    const many = await tables.create('many_rows', { dimension: 2, schema: { third: 'integer' } })
    const ids = Array.from({ length: 17_000 }, (_, at) => at - 5)
    await many.insert(ids.toReversed().map((id) => ({ id, vector: [1, id], third: Math.abs(id) % 3 })))
    const ordered = await many.query({
      orderBy: { third: 'desc', id: 'asc' },
      limit: 3,
      offset: 1,
      fields: [],
    })
    assert.deepEqual(ordered, [{ id: -2 }, { id: 2 }, { id: 5 }])
    assert.deepEqual(idsOf(await collect(many.scan({ fields: [] }))), ids)
    const matching = many.scan({ filter: 'third == {one} or third == 2', values: { one: 1 }, fields: [] })
    assert.deepEqual(
      idsOf(await collect(matching)),
      ids.filter((id) => id % 3 !== 0),
    )
    await assert.rejects(many.query({ limit: 1, orderBy: 'third' as never }), /orderBy must map/)
  },

  async 'keys hold JSON, and every reply is available as bytes'({ keys }) {
    const value = { name: 'é', exact: 2n ** 60n, at: new Date(0), list: [null, 1.5] }
    assert.equal(await keys.setJson('{json}', value, { ttlMs: 600_000 }), true)
    const read = await keys.getJson<typeof value>('{json}')
    sameType<string | undefined>()(read?.at)
    assert.deepEqual(read, { ...value, at: value.at.toISOString() })
    assert.equal(await keys.getJson('{json}:missing'), null)
    for (const lossy of [undefined, Number.NaN, { a: new Map() }, { a: () => {} }])
      await assert.rejects(keys.setJson('{json}', lossy), /representable as JSON/)
    await keys.set('{json}', 'text')
    await assert.rejects(keys.getJson('{json}'), { code: 'WRONGTYPE' })
    assert.equal(sameType<number | bigint>()(await keys.increment('{json}:count')), 1)

    const bytes = Buffer.from([0xff, 0, 0xc8])
    const key = Buffer.concat([Buffer.from('{bytes}:'), bytes])
    await keys.command('RPUSH', key, bytes, bytes)
    await keys.setFields('{bytes}', { é: bytes })
    assert.deepEqual(await collect(keys.bytes.scan('{bytes}:*')), [key])
    assert.deepEqual(await keys.bytes.command('LPOP', key), bytes)
    assert.deepEqual(await keys.bytes.transaction([['LPOP', key, 1]]), [[bytes]])
    assert.deepEqual(await keys.bytes.getFields('{bytes}'), { é: bytes })
  },
}
