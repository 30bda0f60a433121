/** The page of posts through Drizzle's relational query, which sends PostgreSQL one statement with lateral joins. */
import type { Pool } from 'pg'
import { requirePeer } from '../application/servers.ts'
import { Connection } from '../stores/postgres.ts'
import { batchesOf, PAGE_POSTS, type ReadPage, SHOWN_COMMENTS } from './workload.ts'

type RelationBuilders = Record<'one' | 'many', (...args: unknown[]) => unknown>

const { desc, lt, relations, sql } = requirePeer('drizzle-orm')
const { integer, pgTable, text, timestamp } = requirePeer('drizzle-orm/pg-core')
const { drizzle } = requirePeer('drizzle-orm/node-postgres')

const TABLES = `
  CREATE TABLE users (id integer, name text NOT NULL);
  CREATE TABLE posts (id integer, "authorId" integer NOT NULL, title text NOT NULL, created timestamptz NOT NULL);
  CREATE TABLE comments (id integer, "postId" integer NOT NULL, body text NOT NULL, created timestamptz NOT NULL)`
const INDEXES = `
  ALTER TABLE users ADD PRIMARY KEY (id); ALTER TABLE posts ADD PRIMARY KEY (id); ALTER TABLE comments ADD PRIMARY KEY (id);
  CREATE INDEX ON posts (created); CREATE INDEX ON comments ("postId", created)`
const PREWARM = `CREATE EXTENSION pg_prewarm; SELECT pg_prewarm(oid) FROM pg_class WHERE relname ~ '^(users|posts|comments)'`

const users = pgTable('users', { id: integer().primaryKey(), name: text() })
const posts = pgTable('posts', {
  id: integer().primaryKey(),
  authorId: integer(),
  title: text(),
  created: timestamp({ withTimezone: true }),
})
const comments = pgTable('comments', {
  id: integer().primaryKey(),
  postId: integer(),
  body: text(),
  created: timestamp({ withTimezone: true }),
})
const schema = {
  users,
  posts,
  comments,
  postRelations: relations(posts, ({ one, many }: RelationBuilders) => ({
    author: one(users, { fields: [posts.authorId], references: [users.id] }),
    comments: many(comments),
  })),
  commentRelations: relations(comments, ({ one }: RelationBuilders) => ({
    post: one(posts, { fields: [comments.postId], references: [posts.id] }),
  })),
}

/** Returns the query as applications usually write it, and as a prepared statement. */
export async function loadDrizzle(
  pool: Pool,
  postCount: number,
): Promise<Record<'drizzle' | 'drizzle, prepared', ReadPage>> {
  const client = await pool.connect()
  const connection = new Connection(client)
  await connection.execute(TABLES)
  for (const [table, rows] of batchesOf(postCount)) {
    // No value has a quote, so its JSON text is valid CSV.
    const lines = rows.map((row) => JSON.stringify(Object.values(row)).slice(1, -1))
    await connection.copy(`COPY ${table} FROM STDIN CSV`, [lines.join('\n')])
  }
  await connection.execute(INDEXES, 'VACUUM ANALYZE', 'CHECKPOINT', PREWARM)
  client.release()

  const db = drizzle({ client: pool, schema })
  const count = sql`(SELECT json_build_object('comments', count(*)) FROM comments counted WHERE counted."postId" = ${posts.id})`
  const query = (before: unknown) =>
    db.query.posts.findMany({
      where: lt(posts.created, before),
      orderBy: desc(posts.created),
      limit: PAGE_POSTS,
      with: { author: true, comments: { orderBy: desc(comments.created), limit: SHOWN_COMMENTS } },
      extras: { _count: count.as('_count') },
    })
  const prepared = query(sql.placeholder('before')).prepare('page')
  return { drizzle: query, 'drizzle, prepared': (before) => prepared.execute({ before }) }
}
