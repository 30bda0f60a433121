/** The API suite of each release, with a client and a node of different releases. */
import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'
import { test } from 'node:test'
import * as current from '../../../src/index.ts'
import {
  importFromRelease,
  RELEASE_0_4,
  RELEASE_0_7,
  RELEASE_0_8,
  releasesToUpgrade,
} from '../../../tools/previous-release.ts'
import { SHARDED_CASES } from '../../integration/api/sharded-cases.ts'
import type * as Suite from '../../integration/api/suite.ts'
import { AMENDED_FILE, amendReleasedCases } from './lifted-limits.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

/** Release 0.7.0 expects a tenant's transaction to refuse a job. The current case has all its other assertions. */
const TENANT_CASE = 'a transaction covers one value in several sharded tables, and nothing else'
const released = (await importFromRelease(RELEASE_0_7, 'test/integration/api/sharded-cases.ts')) as {
  SHARDED_CASES: typeof SHARDED_CASES
}

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context)
    return url.endsWith(AMENDED_FILE)
      ? { ...loaded, source: amendReleasedCases((loaded.source as Buffer).toString()) }
      : loaded
  },
})

for (const earlier of releasesToUpgrade(RELEASE_0_4)) {
  const previous = (await importFromRelease(earlier, 'src/index.ts')) as typeof current
  const { runSuite } = (await importFromRelease(earlier, 'test/integration/api/suite.ts')) as typeof Suite

  for (const [release, library] of [
    ['current', previous],
    ['previous', current],
  ] as const) {
    test(`from ${earlier.name}: a node of the ${release} release serves the other release's connect(), and locks out its open()`, async (t) => {
      const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
      await node.start(release)
      await assert.rejects(library.open({ dataDir: node.directory }), { code: 'dataDirectoryInUse' })
      if (release === 'current')
        t.mock.method(released.SHARDED_CASES, TENANT_CASE, SHARDED_CASES[TENANT_CASE] ?? assert.fail())
      await runSuite(t, () => library.connect(`holdfast://127.0.0.1:${node.ports.redis}`))
    })
  }
}

test('a node of release 0.8.0 refuses an upsert with update in every call form', async (t) => {
  const [node] = (await createNodes(t, RELEASE_0_8, 1)) as [UpgradeNode]
  await node.start('previous')
  await using db = await current.connect(`holdfast://127.0.0.1:${node.ports.redis}`)
  const table = await db.tables.create('counters', { schema: { n: 'integer' } })
  const [stored, rows, options] = [
    [{ id: 1, n: 5 }],
    [{ id: 2, n: 0 }],
    { update: { n: current.increment(1) } },
  ]
  const refused = (call: Promise<unknown>): Promise<void> => assert.rejects(call, /has no option 'update'/)
  await refused(table.upsert(rows, options))
  await refused(
    db.transaction((tx) =>
      tx
        .table(table)
        .upsert(stored)
        .then(() => tx.table(table).upsert(rows, options)),
    ),
  )
  // A group of commits must not join it with a plain upsert.
  const plain = (): Promise<unknown> => db.atomic().upsertRows(table, stored).commit()
  await Promise.all([plain(), refused(db.atomic().upsertRows(table, rows, options).commit()), plain()])
  assert.deepEqual([await table.count(), await table.first()], [1, ...stored])
})

test('a node of release 0.7.0 refuses by and update in a commit that follows a plain upsert', async (t) => {
  const [node] = (await createNodes(t, RELEASE_0_7, 1)) as [UpgradeNode]
  await node.start('previous')
  for (const options of [{ by: 'id' }, { update: {} }] as const) {
    await using db = await current.connect(`holdfast://127.0.0.1:${node.ports.redis}`)
    // The node joins only changes that list the same required fields, so this table has none.
    const table = await db.tables.create('counters', { schema: { n: 'integer?' } })
    const plain = db.atomic().upsertRows(table, [{ id: 1, n: 5 }])
    const matching = db.atomic().upsertRows(table, [{ id: 1, n: 0 }], options)
    // A group has at least three commits.
    await Promise.all([
      plain.commit(),
      plain.commit(),
      assert.rejects(matching.commit(), /has no option 'by'/),
    ])
    assert.deepEqual(await table.first(), { id: 1, n: 5 })
  }
})

test('a node of release 0.4.0 refuses queues with clusterVersionTooLow', async (t) => {
  const [node] = (await createNodes(t, RELEASE_0_4, 1)) as [UpgradeNode]
  await node.start('previous')
  await using db = await current.connect(`holdfast://127.0.0.1:${node.ports.redis}`)
  const [queue, refused] = [db.queues.get('q'), { code: 'clusterVersionTooLow' }]
  await assert.rejects(queue.add(1), refused)
  await assert.rejects(db.atomic().set('k', 1).enqueue(queue, 1).commit(), refused)
  await assert.rejects(new Promise((_, onError) => queue.work(() => {}, { onError })), refused)
  await assert.rejects(db.keys.command('holdfast.qtypo'), { code: 'ERR' })
  assert.equal(await db.keys.command('DBSIZE'), 0)
})
