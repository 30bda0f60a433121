/** A lookup in a released table returns only keys, so a frame that was planned for the loaded table must not run there. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { CommitQueues } from '../../../src/server/tables/queue/commit-queues.ts'
import { runConnected } from '../library/connect-scenario.ts'
import { intercept } from '../library/intercept.ts'

const ROW = { id: 1, n: 10, name: 'kept' }
const UPDATES: Readonly<Record<string, (db: Database) => Promise<unknown>>> = {
  'an update': (db) => db.tables.get('rows').update([1], { n: increment(1) }),
  'an atomic commit': (db) => db.atomic().updateRows('rows', [1], { n: 11 }).commit(),
}

for (const [title, update] of Object.entries(UPDATES))
  test(`${title} fails and erases no field if its table is released before its round`, (t) =>
    runConnected({ seed: 'released', nodes: 1 }, async ({ connect }) => {
      const [db, other] = [await connect(), await connect()]
      const rows = await other.tables.create('rows', { schema: { n: 'integer?', name: 'string?' } })
      await rows.insert([ROW])
      intercept(t, [CommitQueues.prototype, 'submit'], (submit) => rows.release().then(submit))
      const outcome = await update(db).catch(({ code }: { readonly code: string }) => code)
      await rows.load()
      assert.deepEqual([outcome, await rows.get([1])], ['collectionNotLoaded', [ROW]])
    }))
