/** The chat turn on PostgreSQL and on SQLite. Both use prepared statements and sync their WAL before a commit returns. */
import assert from 'node:assert/strict'
import { DatabaseSync } from 'node:sqlite'
import { encodeVector, type Postgres, placeholders } from '../stores/postgres.ts'
import { type ChatStore, DIMENSION, HITS, RECENT_MESSAGES, type Text, type User } from './workload.ts'

const TABLES = `
  CREATE TABLE users (id uuid PRIMARY KEY, name text, sent integer);
  CREATE TABLE messages (id uuid PRIMARY KEY, owner uuid, created integer, body text);
  CREATE INDEX recent ON messages (owner, created)`
/** An exact scan of one user's notes is faster than a filtered HNSW search. */
const NOTES = `
  CREATE EXTENSION vector;
  CREATE TABLE notes (id uuid PRIMARY KEY, owner uuid, body text, vector vector(${DIMENSION}) STORAGE PLAIN);
  CREATE INDEX ON notes (owner)`
const GET = 'SELECT id, name, sent FROM users WHERE id = $1'
const RECENT = `SELECT id, body FROM messages WHERE owner = $1 ORDER BY created DESC LIMIT ${RECENT_MESSAGES}`
const SEARCH = `SELECT id, body FROM notes WHERE owner = $1 ORDER BY vector <-> $2 LIMIT ${HITS}`
const UPDATE = 'UPDATE users SET sent = $2 WHERE id = $1'
/** One statement, so the commit takes one round trip. */
const COMMIT = `WITH updated AS (UPDATE users SET sent = $3 WHERE id = $2) INSERT INTO messages VALUES ($1, $2, $3, $4)`

export function postgresStore(postgres: Postgres): ChatStore {
  const insert = (table: string, rows: readonly object[]): Promise<unknown> => {
    const values = rows.flatMap((row): unknown[] => Object.values(row))
    return postgres.query(
      `INSERT INTO ${table} VALUES ${placeholders(rows.length, values.length / rows.length)}`,
      values,
    )
  }
  return {
    load: async (data) => {
      await postgres.first.execute(TABLES, NOTES)
      for (const { user, messages, notes } of data) {
        await insert('users', [user])
        await insert('messages', messages)
        await insert(
          'notes',
          notes.map((note) => ({ ...note, vector: encodeVector(note.vector) })),
        )
      }
      await postgres.first.execute('VACUUM ANALYZE', 'CHECKPOINT')
    },
    get: async (id) => (await postgres.rows<User>(GET, id))[0],
    recent: (owner) => postgres.rows<Text>(RECENT, owner),
    search: (owner, vector) => postgres.rows<Text>(SEARCH, owner, encodeVector(vector)),
    commit: async (_user, { id, owner, created, body }) =>
      assert.equal((await postgres.query(COMMIT, [id, owner, created, body])).rowCount, 1),
    update: async ({ id, sent }) => (await postgres.query(UPDATE, [id, sent])).rowCount ?? 0,
  }
}

export function sqliteStore(path: string): ChatStore {
  const db = new DatabaseSync(path)
  db.exec(
    `PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144; ${TABLES.replaceAll('uuid', 'text')}`,
  )
  const [get, recent, update] = [db.prepare(GET), db.prepare(RECENT), db.prepare(UPDATE)]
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
    update: async ({ id, sent }) => Number(update.run({ $1: id, $2: sent }).changes),
  }
}
