/** `relate()` calls the methods of a wrapped or proxied handle as release 0.9.0 does. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_9 } from '../../../tools/previous-release.ts'

type Methods = Record<string, (...args: unknown[]) => Promise<unknown>>

const previous = (await importFromRelease(RELEASE_0_9, 'src/index.ts')) as typeof current
const root = await current.open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
after(() => root.close())

const DOCS = { dimension: 2, schema: { hidden: 'boolean', author: 'integer' } } as const
const AUTHORS = { schema: { name: 'string' } } as const
await (await root.tables.create('authors', AUTHORS)).insert([{ id: 1, name: 'Ada' }])
await (await root.tables.create('docs', DOCS)).insert(
  [1, 2].map((id) => ({ id, hidden: id === 1, author: 1, vector: [1, id] })),
)

/** The arguments before the options of each read. The wrapper embeds the text of a search. */
const READS: Readonly<Record<string, readonly unknown[]>> = {
  get: [[1, 2]],
  getBy: [{ id: 2 }],
  first: [],
  query: [],
  page: [],
  count: [],
  search: ['a text'],
  hybridSearch: [['a text']],
}

/** Makes every read with and without a relation, and returns the results and the calls that the wrapper has seen. */
async function readAll(release: typeof current, kind: 'copy' | 'Proxy') {
  await using db = await release.connect(`holdfast://127.0.0.1:${root.endpoints.redis?.port}`, {
    strict: true,
  })
  const plain = db.tables.get('docs', DOCS)
  const seen: string[] = []
  const embed = (query: unknown): unknown => (Array.isArray(query) ? query.map(embed) : [1, 0])
  const wrappers: Methods = {}
  for (const name of Object.keys(READS))
    wrappers[name] = (...args) => {
      seen.push(name)
      const [first, options] = args
      const given = /search/i.test(name)
        ? [embed(first), { ...(options as object), where: { hidden: false } }]
        : args
      return ((plain as unknown as Methods)[name] as Methods[string])(...given)
    }
  const docs =
    kind === 'copy'
      ? ({ ...plain, ...wrappers } as typeof plain)
      : new Proxy(plain, {
          get: (target, key) => wrappers[key as string] ?? (Reflect.get(target, key) as unknown),
        })
  const authors = db.tables.get('authors', AUTHORS)
  const related = db.tables.relate({ docs, authors }, { docs: { by: { one: 'authors', from: 'author' } } })
  const results: Record<string, unknown> = {}
  for (const [name, args] of Object.entries(READS)) {
    const read = (related.docs as unknown as Methods)[name] as Methods[string]
    const limit = name === 'query' ? { limit: 9 } : {}
    const relation = name === 'count' ? { where: { by: { is: { name: 'Ada' } } } } : { with: { by: true } }
    results[name] = [await read(...args, limit), await read(...args, { ...limit, ...relation })]
  }
  return { seen, results }
}

for (const kind of ['copy', 'Proxy'] as const)
  test(`the methods of a ${kind} run as on 0.9.0`, async () => {
    const now = await readAll(current, kind)
    assert.deepEqual(now, await readAll(previous, kind))
    for (const name of ['search', 'hybridSearch'])
      for (const hits of now.results[name] as current.Hit[][])
        assert.deepEqual(
          hits.map(({ row }) => row['id']),
          [2],
        )
  })
