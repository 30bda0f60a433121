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
  const { collections } = db
  const options = {
    schema: { price: 'integer', copy: 'integer?', until: 'date?' },
    ...(name.startsWith('sharded') && { shardBy: 'id' }),
  } as const
  const run: current.Migration['run'] = async ({ backfill }) => {
    const calls = [
      () => collections.create(name, options),
      () => collections.rebuild(name, options, ({ price }) => ({ price: Number(price) + 1 })),
      () =>
        backfill(name, ({ id, price }) =>
          stop === 'backfill' && id === 30 ? assert.fail('interrupted') : { price: Number(price) * 100 },
        ),
      () => backfill(name, ({ price }) => ({ copy: price })),
      () => collections.dropField(name, 'price'),
      () => collections.addField(name, 'price', 'string?'),
      () => backfill(name, ({ copy }) => ({ price: String(copy) })),
      () => collections.setExpiry(name, 'until'),
      () => collections.dropField(name, 'copy'),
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
        const table = await by.collections.create(kind + stop, {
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
        assert.deepEqual(await by.collections.get(name).countBy('price'), [{ value: '600', count: 40 }], name)
      }
    }
    await interrupt(db, 'rollback')
    await resume(old, 'rollback')
    if (release === RELEASE_0_7)
      await assert.rejects(db.collections.rebuild('rollback0', {}, undefined, { allowLoss: [] }), {
        code: 'unimplemented',
      })
    for (const kind of ['early', 'plain', 'sharded']) await interrupt(old, kind)
    await resume(db, 'early')
    await node.stop('SIGTERM')
    await node.start('current')
    for (const kind of ['plain', 'sharded']) await resume(db, kind)
  })

/** For the other samples, the journal of the release does not show which newer rows the step has missed. */
const RESUMED_WITH_WRITES = new Map([
  [
    RELEASE_0_7,
    ['a copy to another field and a rename', 'a fill and a rename', 'a copy and the drop of another field'],
  ],
  [
    RELEASE_0_8,
    [
      'a copy to another table and a rename',
      'a fill and a rename',
      'a fill, a backfill and a drop',
      'returning and a backfill',
      'a backfill of all rows',
      'a backfill and a rename of its source',
    ],
  ],
])

for (const [release, titles] of RESUMED_WITH_WRITES)
  test(`a step that ${release.name} left unfinished takes the application's later writes`, async () => {
    const previous = (await importFromRelease(release, 'src/index.ts')) as typeof current
    await using db = await current.open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
    await using old = await previous.connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`)
    for (const [at, title] of titles.entries()) {
      const sample = LIVE_SAMPLES[title] ?? assert.fail(title)
      const reference = await setUpLive(db, `reference${at}`, sample, 'random')
      const resumed = await setUpLive(db, `resumed${at}`, sample, 'random')
      await assert.rejects(resumed.interrupt(old), /interrupted/)
      for (const { write, finish } of [reference, resumed]) await write().then(() => finish(db))
      assert.deepEqual(await resumed.takeRows(), await reference.takeRows(), title)
    }
  })
