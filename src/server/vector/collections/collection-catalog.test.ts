import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ChangeRefused, CollectionCatalog } from './collection-catalog.ts'

test('a change that would bloat the replicated catalog is rejected before it is proposed', async () => {
  const catalog = new CollectionCatalog({ router: () => null, onChange: () => {}, onFailure: assert.ifError })
  const alter = (text: string): Promise<object> =>
    catalog.change({ kind: 'alterDatabase', database: 'default', set: { note: text }, remove: [] })
  await assert.rejects(alter('x'.repeat(1_000_000)), ChangeRefused)
  await assert.rejects(alter('short'), { name: 'noLeader' })
})
