/**
 * Writes that race for a few emails and parents, and the check that they leave no duplicate and no orphan. The simulator and the
 * drill on real nodes both run them.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'

/** Keeps the tables in one group while slots move. */
export const INTEGRITY_TAG = 'integrity'
const IDS = [1, 2, 3, 4]
const EMAILS = ['éa', 'Éa', 'éA', 'ÉA', 'b', 'B']
const TABLES = {
  users: {
    schema: { email: 'string', deletedAt: 'integer?' },
    unique: [{ fields: ['email'], ignoreCase: true, where: { deletedAt: null } }],
  },
  guests: { id: 'auto', schema: { email: 'string' }, unique: [{ fields: ['email'], ignoreCase: true }] },
  posts: { schema: { authorId: 'integer', editorId: 'integer?' }, indexes: ['authorId', 'editorId'] },
  comments: { schema: { postId: 'integer', parentId: 'integer?' }, indexes: ['postId', 'parentId'] },
  invoices: { schema: { userId: 'integer' }, indexes: ['userId'] },
} as const

type Pick = <Item>(items: readonly Item[]) => Item
type Tables = ReturnType<typeof integrityTables>

export async function createIntegrityTables(db: Database): Promise<void> {
  for (const [name, options] of Object.entries(TABLES))
    await db.tables.create(`integrity_${name}`, { ...options, hashTag: INTEGRITY_TAG })
}

export function integrityTables(db: Database) {
  return db.tables.relate(
    {
      users: db.tables.get('integrity_users', TABLES.users),
      posts: db.tables.get('integrity_posts', TABLES.posts),
      comments: db.tables.get('integrity_comments', TABLES.comments),
      invoices: db.tables.get('integrity_invoices', TABLES.invoices),
    },
    {
      posts: {
        author: { one: 'users', from: 'authorId' },
        editor: { one: 'users', from: 'editorId' },
      },
      comments: {
        post: { one: 'posts', from: 'postId' },
        parent: { one: 'comments', from: 'parentId' },
      },
      invoices: { user: { one: 'users', from: 'userId' } },
    },
  )
}

/** Makes one random write. Resolves with `written`, or with the code of the rule that refused it. */
export async function writeAtRandom(
  { users, posts, comments, invoices }: Tables,
  pick: Pick,
): Promise<string> {
  const [id, other, email, optional] = [pick(IDS), pick(IDS), pick(EMAILS), pick([null, null, ...IDS])]
  const write = pick<() => Promise<unknown>>([
    () => users.upsert([{ id, email }]),
    () => users.upsert([{ id, email }]),
    () => users.upsert([{ id, email }], { by: 'email', update: { email } }),
    () => users.update([id], { deletedAt: pick([null, 1]) }),
    () => users.delete([id]),
    () => posts.upsert([{ id, authorId: other, editorId: optional }]),
    () => posts.upsert([{ id, authorId: other, editorId: optional }]),
    () => posts.update([id], { authorId: other }),
    () => posts.deleteMany({ where: { authorId: other } }),
    () => comments.upsert([{ id, postId: other, parentId: optional }]),
    () => comments.upsert([{ id, postId: other, parentId: optional }]),
    () => invoices.upsert([{ id: 1, userId: other }]),
    () => invoices.delete([1]),
  ])
  try {
    await write()
    return 'written'
  } catch (error) {
    const { code } = error as { code?: string }
    if (code === 'uniqueViolation' || code === 'foreignKeyViolation') return code
    throw error
  }
}

/**
 * Random writes seldom collide on a free email, so here all handles insert a new one at once, each in another case. `onError` gets
 * each rejection.
 */
export async function raceForEmail(
  handles: readonly Database[],
  serial: number,
  onError: (error: unknown) => unknown,
): Promise<void> {
  const guestsOf = (db: Database) => db.tables.get('integrity_guests', TABLES.guests)
  await Promise.all(
    handles.map((db, at) =>
      guestsOf(db)
        .insert([{ email: `${EMAILS[at % 4]}${serial}` }])
        .catch(onError),
    ),
  )
  const rows = await guestsOf(handles[0] as Database).query({
    where: { email: { eq: `éa${serial}`, ignoreCase: true } },
  })
  assert(rows.length <= 1, `duplicate: two guests share an email in different cases\n${JSON.stringify(rows)}`)
}

/** Checks one snapshot of all tables. Resolves with the number of references in it. */
export async function checkIntegrity(db: Database): Promise<number> {
  const tables = integrityTables(db)
  const all = { limit: IDS.length }
  const rows = await db.transaction(
    async (tx) => ({
      users: await tx.table(tables.users).query(all),
      posts: await tx.table(tables.posts).query(all),
      comments: await tx.table(tables.comments).query(all),
      invoices: await tx.table(tables.invoices).query(all),
    }),
    { readOnly: true },
  )
  const { users, posts, comments, invoices } = rows
  const emails = users.filter(({ deletedAt }) => deletedAt === null).map(({ email }) => email.toLowerCase())
  assert(
    new Set(emails).size === emails.length,
    `duplicate: two live users share an email\n${JSON.stringify(rows)}`,
  )
  const references = [
    ...posts.flatMap(
      ({ authorId, editorId }) =>
        [
          [users, authorId],
          [users, editorId],
        ] as const,
    ),
    ...comments.flatMap(
      ({ postId, parentId }) =>
        [
          [posts, postId],
          [comments, parentId],
        ] as const,
    ),
    ...invoices.map(({ userId }) => [users, userId] as const),
  ].filter(([, key]) => key !== null)
  for (const [parents, key] of references)
    assert(
      parents.some(({ id }) => id === key),
      `orphan: a row refers to a missing parent\n${JSON.stringify(rows)}`,
    )
  return references.length
}
