/**
 * During a rolling upgrade, one release may preview a statement and the other commit it. If their digests differed, the
 * transaction would be stale in every attempt.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as current from '../../../src/index.ts'
import { Layouts } from '../../../src/library/transactions/layouts.ts'
import { importFromRelease, LATEST_RELEASE as release } from '../../../tools/previous-release.ts'

const schema = { n: 'integer', note: 'string?', at: 'date?', meta: 'json?' } as const
const TABLES = {
  plain: { schema },
  wide: {
    schema: {
      ...schema,
      ...Object.fromEntries(Array.from({ length: 55 }, (_, at) => [`field${at}`, 'string?'])),
    },
  },
  vectors: { schema, dimension: 512, optionalVector: true },
}
const rowOf = (id: number) => ({
  id,
  n: id % 7,
  note: id === 99 ? null : 'text'.repeat(30),
  at: new Date(id),
  meta: { id },
})

async function previewAll(rows: current.TransactionCollection<current.Collection>): Promise<void> {
  const writes = [
    () => rows.delete([3], { returning: true }),
    () => rows.insert([rowOf(-1)], { returning: true }),
    () => rows.update([1, 2], { n: current.increment(1) }, { returning: true }),
  ]
  for (const write of [() => rows.count(), ...writes]) {
    await write()
    await rows.get([2, -1, 4])
    for (const end of [0, 2, 40, 100]) {
      await rows.query({ where: { id: { lt: end } } })
      await rows.query({ where: { id: { lt: end } }, fields: ['*'], limit: 1 })
      await rows.query({
        where: { id: { lt: end } },
        fields: ['note'],
        orderBy: { n: 'asc' },
        limit: 30,
        offset: 1,
      })
    }
  }
}

test(`at cluster version ${release.clusterVersion}, previews have the digests of release ${release.name}`, async ({
  mock,
}) => {
  const released = (await importFromRelease(release, 'src/index.ts')) as typeof current
  const previews = mock.method(Layouts.prototype, 'learn').mock
  const digestsOf = async (library: typeof current): Promise<string[]> => {
    await using node = await library.open({
      dataDir: ':memory:',
      listen: { redis: 0 },
      settings: { 'hold-cluster-version': release.clusterVersion },
    })
    await using db = await current.connect(`holdfast://127.0.0.1:${node.endpoints.redis?.port}`)
    previews.resetCalls()
    for (const [name, options] of Object.entries(TABLES)) {
      await db.tables.create(name, options as object)
      await db.tables.get(name).insert(Array.from({ length: 100 }, (_, id) => rowOf(id)))
      await db.transaction((tx) => (tx.attempt === 1 ? previewAll(tx.table(name)) : undefined))
    }
    return previews.calls.map(
      ({ arguments: [statement, { observed }] }) => `${observed.digest} ${JSON.stringify(statement)}`,
    )
  }
  const expected = await digestsOf(released)
  assert(expected.length > 100)
  assert.deepEqual(await digestsOf(current), expected)
})
