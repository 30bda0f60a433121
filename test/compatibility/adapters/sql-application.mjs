/** A small shop, as Drizzle declares it for PostgreSQL and for SQLite. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { getAuthTables } from 'better-auth/db'
import { sql } from 'drizzle-orm'
import { toSnakeCase } from 'drizzle-orm/casing'
import { drizzle as drizzlePostgres } from 'drizzle-orm/node-postgres'
import * as pg from 'drizzle-orm/pg-core'
import * as lite from 'drizzle-orm/sqlite-core'
import { drizzle as drizzleSqlite } from 'drizzle-orm/sqlite-proxy'
import { Pool } from 'pg'
import { postgresServer } from '../../../bench/application/servers.ts'

const kit = createRequire(import.meta.url)('drizzle-kit/api')

export async function postgres(context) {
  const server = await postgresServer(16)
  const client = new Pool({ connectionString: server.url })
  const connections = []
  client.on('connect', (one) => connections.push(new Promise((resolve) => one.once('end', resolve))))
  context.after(() => Promise.all([client.end(), ...connections]).then(() => server.stop()))
  const status = pg.pgEnum('status', ['open', 'paid'])
  const orders = pg.pgTable('orders', {
    id: pg.uuid().primaryKey().defaultRandom(),
    user_id: pg.text().notNull(),
    status: status().notNull().default('open'),
    total: pg.numeric({ precision: 10, scale: 2 }).notNull(),
    created_at: pg.timestamp({ withTimezone: true }).notNull().defaultNow(),
    updated_at: pg.timestamp().notNull().defaultNow(),
  })
  return {
    client,
    orders,
    provider: 'pg',
    orm: drizzlePostgres(client),
    words: ['postgres', server.url],
    table: pg.pgTable,
    columns: {
      string: pg.text,
      boolean: pg.boolean,
      date: pg.timestamp,
      number: pg.integer,
      'string[]': (name) => pg.text(name).array(),
    },
    async migrate(tables) {
      const versions = [{}, { ...tables, status, orders }].map((schema) => kit.generateDrizzleJson(schema))
      for (const statement of await kit.generateMigration(...versions)) await client.query(statement)
    },
    async revenue(timeZone) {
      const text = `SELECT to_char(created_at AT TIME ZONE $1, 'YYYY-MM'), (100 * sum(total))::int FROM orders WHERE status = 'paid' GROUP BY 1 ORDER BY 1`
      return (await client.query({ text, values: [timeZone], rowMode: 'array' })).rows
    },
  }
}

/** `mode` is Drizzle's name for the unit of the times in the tables of Better Auth. */
export function sqlite(context, directory, mode) {
  const path = join(directory, 'shop.db')
  const client = new DatabaseSync(path)
  context.after(() => client.close())
  const all = (text, ...values) =>
    client
      .prepare(text)
      .all(...values)
      .map(Object.values)
  const orders = lite.sqliteTable(
    'orders',
    {
      id: lite.integer().primaryKey({ autoIncrement: true }),
      user_id: lite.text().notNull(),
      status: lite
        .text({ enum: ['open', 'paid'] })
        .notNull()
        .default('open'),
      total: lite.numeric().notNull(),
      created_at: lite.integer({ mode: 'timestamp' }).notNull().default(sql`(unixepoch())`),
      updated_at: lite.integer({ mode: 'timestamp_ms' }).notNull().defaultNow(),
    },
    ({ status }) => [lite.check('known_status', sql`${status} in ('open', 'paid')`)],
  )
  return {
    client,
    orders,
    provider: 'sqlite',
    orm: drizzleSqlite(async (text, values) => ({ rows: all(text, ...values) })),
    words: ['sqlite', path, '--type=orders.created_at=date', '--type=orders.updated_at=date'],
    table: lite.sqliteTable,
    columns: {
      string: lite.text,
      boolean: (name) => lite.integer(name, { mode: 'boolean' }),
      date: (name) => lite.integer(name, { mode }),
      number: lite.integer,
      'string[]': (name) => lite.text(name, { mode: 'json' }),
    },
    async migrate(tables) {
      const versions = await Promise.all(
        [{}, { ...tables, orders }].map((schema) => kit.generateSQLiteDrizzleJson(schema)),
      )
      for (const statement of await kit.generateSQLiteMigration(...versions)) client.exec(statement)
    },
    revenue(timeZone) {
      // SQLite has no named time zones.
      const format = new Intl.DateTimeFormat('sv', { timeZone })
      client.function('month', (seconds) => format.format(1000 * seconds).slice(0, 7))
      return all(
        "SELECT month(created_at), round(100 * sum(total)) FROM orders WHERE status = 'paid' GROUP BY 1 ORDER BY 1",
      )
    },
  }
}

/** The tables of Better Auth in Drizzle, with the snake_case names that its schema generator gives them. */
export function authTables({ table, columns }, options) {
  const tables = Object.values(getAuthTables(options)).map(({ modelName, fields }) => {
    const declared = Object.entries(fields).map(([name, { type, required, unique }]) => {
      const column = columns[type](toSnakeCase(name))
      if (unique) column.unique()
      return [name, required ? column.notNull() : column]
    })
    return [
      modelName,
      table(toSnakeCase(modelName), { id: columns.string().primaryKey(), ...Object.fromEntries(declared) }),
    ]
  })
  return Object.fromEntries(tables)
}
