/** The chat turn on PostgreSQL and on SQLite. Both use prepared statements and sync their WAL before a commit returns. */
import assert from 'node:assert/strict'
import { DatabaseSync } from 'node:sqlite'
import type { ConnectionPool } from '../application/connection-pool.ts'
import { connectPostgres } from '../application/postgres-client.ts'
import { encodeVector } from '../vectors/postgres-vector.ts'
import {
  CALLERS,
  type ChatStore,
  DIMENSION,
  HITS,
  RECENT_MESSAGES,
  type Text,
  type User,
} from './workload.ts'

const TABLES = `
  CREATE TABLE users (id uuid PRIMARY KEY, name text, sent integer);
  CREATE TABLE messages (id uuid PRIMARY KEY, owner uuid, created integer, body text);
  CREATE INDEX recent ON messages (owner, created)`
/** An exact scan of one user's notes is faster than a filtered HNSW search. */
const NOTES = `
  CREATE TABLE notes (id uuid PRIMARY KEY, owner uuid, body text, vector vector(${DIMENSION}) STORAGE PLAIN);
  CREATE INDEX ON notes (owner)`
const GET = 'SELECT id, name, sent FROM users WHERE id = $1'
const RECENT = `SELECT id, body FROM messages WHERE owner = $1 ORDER BY created DESC LIMIT ${RECENT_MESSAGES}`
const SEARCH = `SELECT id, body FROM notes WHERE owner = $1 ORDER BY vector <-> $2 LIMIT ${HITS}`
/** One statement, so the commit takes one round trip. */
const COMMIT = `WITH updated AS (UPDATE users SET sent = $3 WHERE id = $2) INSERT INTO messages VALUES ($1, $2, $3, $4)`

export async function postgresStore(url: string, pool: ConnectionPool): Promise<ChatStore> {
  const { first, query: queryOn } = await connectPostgres(url, CALLERS)
  const query = (text: string, values: unknown[]): ReturnType<typeof queryOn> =>
    pool.use((connection) => queryOn(connection, text, values))
  const insert = (table: string, rows: readonly object[]): Promise<unknown> => {
    const values: unknown[] = []
    const tuples = rows.map(
      (row) =>
        `(${Object.values(row)
          .map((value) => `$${values.push(value)}`)
          .join()})`,
    )
    return query(`INSERT INTO ${table} VALUES ${tuples.join()}`, values)
  }
  return {
    load: async (data) => {
      await first.query(`${TABLES}; ${NOTES}`)
      for (const { user, messages, notes } of data) {
        await insert('users', [user])
        await insert('messages', messages)
        await insert(
          'notes',
          notes.map((note) => ({ ...note, vector: encodeVector(note.vector) })),
        )
      }
      for (const statement of ['VACUUM ANALYZE', 'CHECKPOINT']) await first.query(statement)
    },
    get: async (id) => (await query(GET, [id])).rows[0] as User,
    recent: async (owner) => (await query(RECENT, [owner])).rows as Text[],
    search: async (owner, vector) => (await query(SEARCH, [owner, encodeVector(vector)])).rows as Text[],
    commit: async (_user, { id, owner, created, body }) =>
      assert.equal((await query(COMMIT, [id, owner, created, body])).rowCount, 1),
  }
}

export function sqliteStore(path: string): ChatStore {
  const db = new DatabaseSync(path)
  db.exec(
    `PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144; ${TABLES.replaceAll('uuid', 'text')}`,
  )
  const [get, recent] = [db.prepare(GET), db.prepare(RECENT)]
  const [begin, commit] = [db.prepare('BEGIN'), db.prepare('COMMIT')]
  const putUser = db.prepare('REPLACE INTO users VALUES ($id, $name, $sent)')
  const putMessage = db.prepare('INSERT INTO messages VALUES ($id, $owner, $created, $body)')
  return {
    load: async (data) => {
      begin.run()
      for (const { user, messages } of data) {
        putUser.run(user)
        for (const message of messages) putMessage.run(message)
      }
      commit.run()
    },
    get: async ($1) => get.get({ $1 }) as User,
    recent: async ($1) => recent.all({ $1 }) as Text[],
    commit: async (user, message) => {
      begin.run()
      putUser.run(user)
      putMessage.run(message)
      commit.run()
    },
  }
}
