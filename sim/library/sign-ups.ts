/**
 * Single inserts of equal emails race with each other, and with the creation of the unique constraint. If the constraint is
 * acknowledged, no email may have two rows. An acknowledged insert must be stored, and a rejected one must never be, even after
 * the row that it collided with is deleted.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { sleep } from '../../src/env/clock.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { rejectionOf } from './transactions.ts'

const USERS = { id: 'auto', schema: { serial: 'integer', email: 'string' } } as const
const PAUSE_MS_MAX = 600
const FREED_EMAIL = 'freed'

type Insert = { readonly serial: number; readonly email: string; readonly outcome: string }
type Race = { readonly name: string; readonly inserts: Insert[]; isUnique: boolean }

export class SignUps implements LibraryWorkload {
  readonly #admin: Application
  readonly #writers: readonly Application[]
  readonly #races: Race[] = []
  readonly #done: Promise<void>
  #serial = 0

  constructor(world: LibraryWorld) {
    this.#admin = new Application(world, 'sign-up-admin')
    this.#writers = [1, 2, 3].map((number) => new Application(world, `sign-up-${number}`))
    this.#done = this.#admin.repeat(PAUSE_MS_MAX, (db) => this.#race(db))
  }

  async verify(): Promise<number> {
    await this.#done
    const { tables } = await this.#admin.db
    for (const { name, inserts, isUnique } of this.#races) {
      const rows = await this.#admin.retry(() => tables.get(name, USERS).query({ limit: 100 }))
      const details = JSON.stringify({ name, inserts, rows })
      assert(
        !isUnique || new Set(rows.map(({ email }) => email)).size === rows.length,
        `duplicate: two rows share a unique email\n${details}`,
      )
      for (const { serial, email, outcome } of inserts) {
        const copies = rows.filter((row) => row.serial === serial).length
        const [min, max] = [
          Number(outcome === 'stored' && email !== FREED_EMAIL),
          Number(outcome === 'stored' || outcome === 'unknown'),
        ]
        assert(
          copies >= min && copies <= max,
          `an insert that ended as ${outcome} has ${copies} rows\n${details}`,
        )
      }
    }
    await Promise.all([this.#admin, ...this.#writers].map((application) => application.close()))
    return this.#races.filter(({ isUnique }) => isUnique).length
  }

  async #race(db: Database): Promise<void> {
    const { clock, random } = this.#admin
    const race: Race = { name: `users_${this.#races.length}`, inserts: [], isUnique: false }
    const users = await this.#admin.retry(() => db.tables.create(race.name, USERS))
    this.#races.push(race)
    const insert = async (writer: Application, email: string): Promise<void> => {
      const row = { serial: ++this.#serial, email }
      const rows = (await writer.db).tables.get(race.name, USERS)
      race.inserts.push({ ...row, outcome: await rows.insert([row]).then(() => 'stored', rejectionOf) })
    }
    const spreadMs = random.pick([5, 20, 80])
    const early = this.#writers.map((writer) =>
      sleep(clock, random.next() * spreadMs).then(() => insert(writer, random.pick(['a', 'b', 'c']))),
    )
    race.isUnique = (await users.createIndex('email', { unique: true }).catch(rejectionOf)) === undefined
    // An early insert that was planned without the constraint may still be in flight.
    await Promise.all([...early, ...['a', 'b', 'c'].map((email) => insert(this.#admin, email))])
    await Promise.all(this.#writers.map((writer) => insert(writer, 'contested')))
    await Promise.all(this.#writers.map((writer) => insert(writer, FREED_EMAIL)))
    await users.deleteMany({ where: { email: FREED_EMAIL } }).catch(failureOf)
  }
}
