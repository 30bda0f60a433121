/** The chat turn on a Holdfast handle, with calls that release 0.5.0 also has. */
import assert from 'node:assert/strict'
import type { Database } from '../../src/index.ts'
import { type ChatStore, DIMENSION, HITS, RECENT_MESSAGES } from './workload.ts'

const hashTag = 'chat'
const filter = 'owner == {owner}'
const fields = ['body'] as const

export async function holdfastStore(db: Database, hasCompoundIndexes: boolean): Promise<ChatStore> {
  const users = await db.collections.create('users', { hashTag, schema: { name: 'string', sent: 'integer' } })
  const messages = await db.collections.create('messages', {
    hashTag,
    schema: { owner: 'integer', created: 'integer', body: 'string' },
    indexes: hasCompoundIndexes ? [['owner', 'created']] : ['owner'],
  })
  const notes = await db.collections.create('notes', {
    hashTag,
    dimension: DIMENSION,
    metric: 'L2',
    schema: { owner: 'integer', body: 'string' },
    indexes: ['owner'],
  })
  return {
    load: async (data) => {
      for (const one of data)
        await Promise.all([users.insert([one.user]), messages.insert(one.messages), notes.insert(one.notes)])
    },
    get: async (id) => (await users.get([id]))[0],
    recent: (owner) =>
      messages.query({
        filter,
        values: { owner },
        fields,
        orderBy: { created: 'desc' },
        limit: RECENT_MESSAGES,
      }),
    search: async (owner, vector) =>
      (await notes.search(vector, { filter, values: { owner }, fields, limit: HITS })).map(({ row }) => row),
    commit: async (user, message) =>
      assert((await db.atomic().upsertRows(users, [user]).upsertRows(messages, [message]).commit()).ok),
  }
}
