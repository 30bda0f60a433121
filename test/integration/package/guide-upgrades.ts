/** What a reader of the previous release's guide must change in its programs. A page without an entry runs as it is. */

/**
 * One replacement in a program. Without it, the program fails with `refusal`. An edit without a `refusal` either corrects a
 * result that has changed without an error, or only satisfies the compiler.
 */
export type Edit = readonly [before: string, after: string, refusal?: RegExp]

/** Renames the method of a call that has a condition, as its refusal says. */
function toMany(before: string): Edit {
  const after = before.replace(/\.(update|delete)/, '.$1Many')
  return [before, after, new RegExp(`pass a condition to ${/\w+Many\w*/.exec(after)?.[0]}\\(\\)`)]
}

const ENFORCED_RELATIONS = `{
  posts: { author: { one: 'users', from: 'authorId', onDelete: 'setNull' } },
  comments: { post: { one: 'posts', from: 'postId', onDelete: 'cascade' } },
  bookmarks: { post: { one: 'posts', from: 'postId', onDelete: 'cascade' } },
})`
const REFERENCES = `{ posts: { author: { one: 'users', from: 'authorId' } } })
await db.tables.addReference('posts', { from: 'authorId', table: 'users', onDelete: 'setNull' })
await db.tables.addReference('comments', { from: 'postId', table: 'posts', onDelete: 'cascade' })
await db.tables.addReference('bookmarks', { from: 'postId', table: 'posts', onDelete: 'cascade' })`

export const GUIDE_UPGRADES: Readonly<Record<string, readonly Edit[]>> = {
  deploying: [toMany('orders.delete({')],
  library: [
    toMany('articles.update(unchanged'),
    // `get` now follows the order of the list.
    [
      "[{ id: 'raft', views: 90 }, { id: 'wal', views: 41 }]",
      "[{ id: 'wal', views: 41 }, { id: 'raft', views: 90 }]",
    ],
  ],
  queries: [toMany('orders.update({'), toMany('orders.delete({')],
  relations: [
    [
      ENFORCED_RELATIONS,
      REFERENCES,
      /'posts': references: \[\{ from: 'authorId', table: 'users', onDelete: 'setNull' \}\]/,
    ],
    // The page shows how another handle writes an orphan, which the node now refuses.
    [
      'await tables.posts.insert([{ id: 12',
      "await db.tables.dropReference('posts', { from: 'authorId', table: 'users' })\nawait tables.posts.insert([{ id: 12",
      /foreignKeyViolation/,
    ],
  ],
  'schema-changes': [toMany('second.update({')],
  transactions: [toMany('users.update({'), toMany('accounts.update({'), toMany('.deleteRows(chunks, {')],
  'user-input': [
    toMany('users.update({'),
    toMany('users.delete({'),
    // `upsert` now keeps the field that it omits.
    ["'ada@example.org', token: null", "'ada@example.org', token: 'k3y'"],
  ],
}

export function applyEdits(program: string, edits: readonly Edit[]): string {
  return edits.reduce((text, [before, after]) => text.replaceAll(before, after), program)
}
