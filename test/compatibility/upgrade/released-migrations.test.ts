/** Migration steps that pass between releases 0.7.0 and 0.8.0 and this one. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_7, RELEASE_0_8 } from '../../../tools/previous-release.ts'
import { LIVE_SAMPLES, setUpLive } from '../../integration/live-migration-samples.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

/** Each of the nine calls, and the middle of the first backfill. */
const STOPS = [0, 1, 2, 3, 4, 5, 6, 7, 8, 'backfill'] as const

function migrate(db: current.Database, name: string, stop?: (typeof STOPS)[number]): Promise<string[]> {
  const { tables } = db
  const options = {
    schema: { price: 'integer', copy: 'integer?', until: 'date?' },
    ...(name.startsWith('sharded') && { shardBy: 'id' }),
  } as const
  const run: current.Migration['run'] = async ({ backfill }) => {
    const calls = [
      () => tables.create(name, options),
      () => tables.rebuild(name, options, ({ price }) => ({ price: Number(price) + 1 })),
      () =>
        backfill(name, ({ id, price }) =>
          stop === 'backfill' && id === 30 ? assert.fail('interrupted') : { price: Number(price) * 100 },
        ),
      () => backfill(name, ({ price }) => ({ copy: price })),
      () => tables.dropField(name, 'price'),
      () => tables.addField(name, 'price', 'string?'),
      () => backfill(name, ({ copy }) => ({ price: String(copy) })),
      () => tables.setExpiry(name, 'until'),
      () => tables.dropField(name, 'copy'),
    ]
    for (const [at, call] of calls.entries()) {
      await call()
      assert.notEqual(at, stop, 'interrupted')
    }
  }
  return db.migrate([{ name, run }])
}

for (const release of [RELEASE_0_7, RELEASE_0_8])
  test(`${release.name}: either release resumes a step that the other left unfinished, before and after the upgrade of the node`, async (t) => {
    const previous = (await importFromRelease(release, 'src/index.ts')) as typeof current
    const [node] = (await createNodes(t, release, 1)) as [UpgradeNode]
    await node.start('previous')
    const url = `holdfast://127.0.0.1:${node.ports.redis}`
    await using db = await current.connect(url)
    await using old = await previous.connect(url)
    const interrupt = async (by: current.Database, kind: string): Promise<void> => {
      for (const stop of STOPS) {
        const table = await by.tables.create(kind + stop, {
          schema: { price: 'integer' },
          ...(kind === 'sharded' && { shardBy: 'id' }),
        })
        await table.insert(Array.from({ length: 40 }, (_, id) => ({ id, price: 5 })))
        await assert.rejects(migrate(by, table.name, stop), /interrupted/)
      }
    }
    const resume = async (by: current.Database, kind: string): Promise<void> => {
      for (const name of STOPS.map((stop) => kind + stop)) {
        assert.deepEqual(await migrate(by, name), [name])
        assert.deepEqual(await by.tables.get(name).countBy('price'), [{ value: '600', count: 40 }], name)
      }
    }
    await interrupt(db, 'rollback')
    await resume(old, 'rollback')
    if (release === RELEASE_0_7)
      await assert.rejects(db.tables.rebuild('rollback0', {}, undefined, { allowLoss: [] }), {
        code: 'unimplemented',
      })
    for (const kind of ['early', 'plain', 'sharded']) await interrupt(old, kind)
    await resume(db, 'early')
    await node.stop('SIGTERM')
    await node.start('current')
    for (const kind of ['plain', 'sharded']) await resume(db, kind)
  })

/** The journal of the release shows that these samples have missed rows, but not that they can safely take them. */
const STOPPED = new Map([
  [RELEASE_0_7, /backfill/],
  [RELEASE_0_8, /^a (copy|backfill) and the drop/],
])
/**
 * These end as they do on release 0.7, whose journal has no order of calls. The repeated copies find a field missing, and the
 * finished backfill only warns of newer rows, because their source is not dropped.
 */
const UNPROTECTED = [
  'a copy to another table and a rename',
  'a copy and the drop of one of its sources',
  'a fill, a backfill and a drop',
]

for (const [release, stopped] of STOPPED)
  test(`a step that ${release.name} left unfinished takes the application's later writes, or stops`, async (t) => {
    const previous = (await importFromRelease(release, 'src/index.ts')) as typeof current
    await using db = await current.open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
    await using old = await previous.connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`)
    for (const [at, [title, sample]] of Object.entries(LIVE_SAMPLES).entries()) {
      if (sample.isNamed || (release === RELEASE_0_7 && UNPROTECTED.includes(title))) continue
      await t.test(title, async () => {
        const resumed = await setUpLive(db, `resumed${at}`, sample, 'random')
        await assert.rejects(resumed.interrupt(old), /interrupted/)
        await resumed.write()
        if (stopped.test(title)) {
          for (const _ of [1, 2]) await assert.rejects(resumed.finish(db), /stops before it drops/)
          return
        }
        const reference = await setUpLive(db, `reference${at}`, sample, 'random')
        await reference.write()
        for (const { finish } of [reference, resumed]) await finish(db)
        assert.deepEqual(await resumed.takeRows(), await reference.takeRows())
      })
      // The repeated upsert of that sample clears a backfilled value, so its step must stop in any case.
      if (stopped.test(title) && title !== 'returning and a backfill')
        await t.test(`${title}: it finishes without those writes`, async () => {
          const { interrupt, finish } = await setUpLive(db, `quiet${at}`, sample, 'random')
          await assert.rejects(interrupt(old), /interrupted/)
          assert.deepEqual(await finish(db), [`quiet${at}`])
        })
    }
  })

test('0.8.0: either release recognizes a function that calls table() on an object of the application', async () => {
  const previous = (await importFromRelease(RELEASE_0_8, 'src/index.ts')) as typeof current
  await using db = await current.open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
  await using old = await previous.connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`)
  const options = { schema: { price: 'integer' } } as const
  const tx = { table: () => 100 }
  const cents = ({ price }: Record<string, unknown>) => ({ price: Number(price) * tx.table() })
  for (const [name, first, second] of [
    ['upgraded', old, db],
    ['downgraded', db, old],
  ] as const) {
    const table = await db.tables.create(name, options)
    await table.insert([{ id: 1, price: 5 }])
    for (const by of [first, second]) await by.tables.rebuild(name, options, cents)
    assert.deepEqual(await table.countBy('price'), [{ value: 500, count: 1 }], name)

    const deploy = (by: current.Database) =>
      by.migrate([
        {
          name,
          async run({ backfill }) {
            await backfill(name, cents)
            assert(by === second, 'interrupted')
          },
        },
      ])
    await assert.rejects(deploy(first), /interrupted/)
    await deploy(second)
    assert.deepEqual(await table.countBy('price'), [{ value: 50_000, count: 1 }], name)
  }
})
