/** Steps with a backfill and a drop, or with named changes, that release 0.9.0 has started. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_9 } from '../../../tools/previous-release.ts'
import { BACKFILL_SAMPLES, setUpBackfill, TARGETS } from '../../integration/backfill-samples.ts'

const previous = (await importFromRelease(RELEASE_0_9, 'src/index.ts')) as typeof current
const db = await current.open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
const old = await previous.connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`, { onLog: () => {} })
after(() => old.close().then(() => db.close()))
let tables = 0

for (const [at, sample] of BACKFILL_SAMPLES.entries())
  test(`a step finishes if 0.9.0 finishes it correctly: ${sample.target.path} where ${JSON.stringify(sample.where)}`, async () => {
    const point = at % 2 === 0 ? 'after' : 'during'
    const trial = async (
      first: current.Database,
      second: current.Database,
      inserts: number,
      deletes: number,
    ) => {
      const { table, interrupt, write, finish } = await setUpBackfill(db, `t${++tables}`, sample)
      await interrupt(first, point)
      await write(inserts, deletes)
      const outcome = await finish(second).catch((error: unknown) => {
        assert.match(String(error), /has lost its value/)
        return 'lost'
      })
      await db.tables.drop(table.name)
      return outcome
    }
    assert.equal(await trial(old, db, 0, at % 3), 'finished')
    const [released, resumed] = [await trial(old, old, 3, 5), await trial(old, db, 3, 5)]
    if (released === 'finished') assert.deepEqual([resumed, await trial(db, db, 3, 5)], [released, released])
    // The journal of 0.9.0 has only counts, and no value shows whether a conversion has passed a row.
    else if (sample.target !== TARGETS.converted) assert.equal(resumed, 'stopped')
  })

test('a transaction that 0.9.0 has applied without a name is not repeated under one', async () => {
  const deploy = (by: current.Database, names: readonly (string | undefined)[]) => {
    const run = async ({ transaction }: current.MigrationStep): Promise<void> => {
      for (const name of names) await transaction((tx) => tx.keys.increment('applied'), { name })
    }
    return by.migrate([{ name: 'named later', run }], { requireNames: true })
  }
  await assert.rejects(deploy(old, [undefined, undefined]), /twice/)
  await assert.rejects(deploy(db, ['first', 'second']), { hint: /name: 'unnamed 1'/ })
  await deploy(db, ['unnamed 1', 'second'])
  assert.equal(await db.keys.get('applied'), '2')
})
