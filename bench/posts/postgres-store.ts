/**
 * The posts on PostgreSQL, with one prepared statement for each call of the Holdfast client. The unique index and row locks make
 * READ COMMITTED sufficient. Jobs are rows, which a worker takes in batches with SKIP LOCKED.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Connection, GENERIC_PLANS, Postgres } from '../stores/postgres.ts'
import { type Draft, HITS, JOB_CONCURRENCY, type Post, type PostClient, USER } from './workload.ts'

const POLL_MS = 20
/** Without `fastupdate = off`, each search scans the index's list of recent writes. */
const TABLES = `
  CREATE TABLE posts (id serial PRIMARY KEY, slug text NOT NULL UNIQUE, text text NOT NULL, meta jsonb NOT NULL,
    created timestamptz NOT NULL, liked timestamptz, likes integer NOT NULL DEFAULT 0, announcements integer NOT NULL DEFAULT 0,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', text)) STORED) WITH (fillfactor = 80);
  CREATE INDEX ON posts USING gin (words) WITH (fastupdate = off);
  CREATE TABLE jobs (id bigserial PRIMARY KEY, data jsonb NOT NULL);
  CREATE USER ${USER};
  ALTER USER ${USER} SET enable_seqscan = off;
  GRANT SELECT, INSERT, UPDATE ON posts, jobs TO ${USER};
  GRANT DELETE ON jobs TO ${USER};
  GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO ${USER}`
const DRAFT = 'slug, text, meta, created'
const SELECT = `SELECT id, ${DRAFT}, liked, likes, announcements FROM posts`
const READ = `${SELECT} WHERE slug = $1`
const INSERT = `INSERT INTO posts (${DRAFT}) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING RETURNING id, created`
const LIKE = 'UPDATE posts SET likes = likes + 1, liked = $2 WHERE slug = $1 RETURNING likes'
const SEARCH = `SELECT id, text FROM posts, plainto_tsquery('english', $1) query WHERE words @@ query
  ORDER BY ts_rank(words, query) DESC LIMIT ${HITS}`
const TAKE_JOBS = `DELETE FROM jobs WHERE id = ANY (ARRAY(SELECT id FROM jobs ORDER BY id LIMIT ${JOB_CONCURRENCY} FOR UPDATE SKIP LOCKED))
  RETURNING (data->'id')::integer AS id`
const ANNOUNCE = 'UPDATE posts SET announcements = announcements + 1 WHERE id = $1'

/** Returns a function that reads all posts. */
export async function loadPostgres(url: string, drafts: readonly Draft[]): Promise<() => Promise<Post[]>> {
  await using postgres = await Postgres.connect(url, 1)
  await postgres.first.execute(TABLES)
  await postgres.rows(
    `INSERT INTO posts (${DRAFT}) SELECT ${DRAFT} FROM jsonb_populate_recordset(null::posts, $1)`,
    JSON.stringify(drafts),
  )
  await postgres.first.execute('VACUUM ANALYZE posts')
  return async () => {
    await using reader = await Postgres.connect(url, 1)
    return await reader.rows<Post>(SELECT)
  }
}

/** The job worker has a connection of its own, besides those of the pool. */
export async function postgresClient(url: string, callers: number): Promise<PostClient> {
  const login = Object.assign(new URL(url), { username: USER }).href
  const [pool, worker] = [
    await Postgres.connect(login, callers, GENERIC_PLANS),
    await Postgres.connect(login, 1, GENERIC_PLANS),
  ]
  const runJobs = async (connection: Connection): Promise<number> => {
    const jobs = await connection.rows<Post>(TAKE_JOBS)
    for (const { id } of jobs) await connection.rows(ANNOUNCE, id)
    return jobs.length
  }
  const work = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) if ((await worker.transaction(runJobs)) < JOB_CONCURRENCY) await sleep(POLL_MS)
  }
  return {
    publish: ({ slug, text, meta, created }) =>
      pool.transaction(async (connection) => {
        const isTaken = (await connection.rows(READ, slug)).length > 0
        const [post] = isTaken ? [] : await connection.rows<Post>(INSERT, slug, text, meta, created)
        if (post !== undefined) await connection.rows('INSERT INTO jobs (data) VALUES ($1)', { id: post.id })
        return post?.id ?? null
      }),
    read: async (slug) => (await pool.rows<Post>(READ, slug))[0] ?? null,
    like: async (slug, at) => (await pool.rows<Post>(LIKE, slug, at))[0]?.likes,
    search: (word) => pool.rows<Post>(SEARCH, word),
    work() {
      const stop = new AbortController()
      const stopped = work(stop.signal)
      return () => {
        stop.abort()
        return stopped
      }
    },
    hasJobs: async () => (await pool.rows('SELECT id FROM jobs LIMIT 1')).length > 0,
    resizePool: (size) => pool.resize(size),
    async [Symbol.asyncDispose]() {
      for (const one of [pool, worker]) await one[Symbol.asyncDispose]()
    },
  }
}
