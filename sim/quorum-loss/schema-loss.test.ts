/** A recovery from quorum loss after each kind of catalog change. run-schema-loss.ts checks the tables' values and rules. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { renderPlan } from '../../src/cli/cluster/render-quorum-recovery.ts'
import { REFERENCE_CHANGES, TABLE_CHANGES } from './migrated-tables.ts'
import { runSchemaLoss, type SchemaLoss } from './run-schema-loss.ts'

const ALL: SchemaLoss = {
  ...{ seed: 'all', nodes: 4, lagging: 'survivor', isUnmarked: false, group: 1 },
  ...{
    tables: Object.keys(TABLE_CHANGES).filter((kind) => !(kind in REFERENCE_CHANGES)),
    shardedTables: [],
    alternative: 'accept the loss',
  },
}

/** The refused tables. One that the catalog does not list appears as `unlisted`. */
async function refusedIn(loss: Partial<SchemaLoss>): Promise<readonly string[]> {
  const { refused } = await runSchemaLoss({ ...ALL, ...loss })
  return [...new Set([...refused.keys()].map((name) => name.replace(/^\d+$/, 'unlisted')))].sort()
}

for (const lagging of ['survivor', 'backup'] as const)
  test(`a ${lagging} that lacks the writes on which a change relies is refused for that table`, async () => {
    assert.deepEqual(await refusedIn({ lagging }), [
      'expiring',
      'extracted',
      'moved',
      'partitioned',
      'rebuilt',
      'required',
      'unique',
      'unlisted',
    ])
  })

test('a survivor that has missed changes without marks is refused for those tables', async () => {
  assert.deepEqual(await refusedIn({ isUnmarked: true }), [
    'expiring',
    'extracted',
    'moved',
    'rebuilt',
    'required',
    'unique',
    'unlisted',
  ])
})

for (const isUnmarked of [false, true])
  test(`a survivor with all entries is not refused, ${isUnmarked ? 'without' : 'with'} marks`, async () => {
    assert.deepEqual(await refusedIn({ lagging: 'nothing', isUnmarked }), [])
  })

test('a catalog that has missed changes which a shard shows is refused for those tables', async () => {
  assert.deepEqual(await refusedIn({ lagging: 'catalog' }), [
    'backfilled',
    'extracted',
    'loosened',
    'moved',
    'rebuilt',
    'recreated',
    'required',
    'unique',
    'unlisted',
  ])
})

test('a survivor that lacks the rows or the constraint of a reference is refused, and then leaves no orphan', async () => {
  const tables = Object.keys(REFERENCE_CHANGES)
  assert.deepEqual(await refusedIn({ tables }), ['referred_child', 'referred_unique', 'unlisted'])
})

test('a catalog that has missed the start or the end of a reference is refused, and then leaves no orphan', async () => {
  assert.deepEqual(await refusedIn({ tables: Object.keys(REFERENCE_CHANGES), lagging: 'catalog' }), [
    'referred',
    'referred_child',
    'referred_recreated',
    'referred_unique',
    'referred_unique_child',
    'unlisted',
    'unreferred',
  ])
})

test('the plan names the changed tables, and a lost node that returns ends the refusal', async () => {
  const tables = ['untouched', 'backfilled', 'moved']
  const { plan } = await runSchemaLoss({
    ...ALL,
    tables,
    group: 2,
    nodes: 6,
    alternative: 'bring back a node',
  })
  const text = renderPlan(plan)
  assert.match(text, /\n {2}changed {3}default.backfilled, default.moved\b/)
  assert.match(
    text,
    /\nrefused: table default.moved got the unique constraint .*; it dropped the field name, and the survivor of group 2/,
  )
  assert.match(
    text,
    /--accept-loss default.moved, which removes the unchecked constraint, and erases the dropped values/,
  )
})
