/** The chat turn on a Holdfast handle. */
import type { Database } from '../../src/index.ts'
import { type ChatStore, DIMENSION, HITS, RECENT_MESSAGES } from './workload.ts'

const fields = ['body'] as const

export async function holdfastStore(db: Database): Promise<ChatStore> {
  const users = await db.tables.create('users', {
    id: 'string',
    schema: { name: 'string', sent: 'integer' },
  })
  const messages = await db.tables.create('messages', {
    id: 'string',
    schema: { owner: 'string', created: 'integer', body: 'string' },
    indexes: [['owner', 'created']],
  })
  const notes = await db.tables.create('notes', {
    id: 'string',
    dimension: DIMENSION,
    metric: 'L2',
    schema: { owner: 'string', body: 'string' },
    indexes: ['owner'],
  })
  return {
    load: async (data) => {
      for (const one of data)
        await Promise.all([users.insert([one.user]), messages.insert(one.messages), notes.insert(one.notes)])
    },
    get: async (id, options) => (await users.get([id], options))[0],
    recent: (owner, options) =>
      messages.query({
        where: { owner },
        fields,
        orderBy: { created: 'desc' },
        limit: RECENT_MESSAGES,
        ...options,
      }),
    search: async (owner, vector, options) =>
      (await notes.search(vector, { where: { owner }, fields, limit: HITS, ...options })).map(
        ({ row }) => row,
      ),
    commit: ({ id, sent }, message, options) =>
      db.transaction(async (tx) => {
        await tx.table(users).update([id], { sent })
        await tx.table(messages).insert([message])
      }, options),
    update: ({ id, sent }, options) => users.update([id], { sent }, options),
  }
}
