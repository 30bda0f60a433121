/**
 * One handle switches an alias between two collections without vectors, renames them, and inserts and deletes through the alias.
 * Every call must reach the alias's target, a retried rename must succeed, and two racing deletes must count each row once.
 * Writes that race with a switch must apply in exactly one collection.
 * After a failure, a late attempt may still apply, so the workload continues with new collections.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

const PAUSE_MS_MAX = 400

export class NameChanges implements LibraryWorkload {
  readonly #application: Application
  readonly #done: Promise<void>
  #names: { readonly alias: string; readonly targets: string[] } | null = null
  #serial = 0
  #rounds = 0

  constructor(world: LibraryWorld) {
    this.#application = new Application(world, 'name-changer')
    this.#done = this.#application.repeat(PAUSE_MS_MAX, (db) =>
      this.#round(db).catch((error: unknown) => {
        assert.doesNotMatch(String((error as Error).message), /retry was rejected/)
        failureOf(error)
        this.#names = null
      }),
    )
  }

  async verify(): Promise<number> {
    await this.#done
    await this.#application.close()
    return this.#rounds
  }

  async #round(db: Database): Promise<void> {
    const { tables } = db
    const newName = (): string => `named_${++this.#serial}`
    this.#names ??= { alias: newName(), targets: [] }
    const { alias, targets } = this.#names
    while (targets.length < 2) targets.push((await tables.create(newName(), {})).name)
    const [from, to] = [targets.shift() as string, newName()]
    targets.push(to)
    await tables.setAlias(alias, from)
    await tables.rename(from, to)
    const [rows, id] = [tables.get(alias), this.#serial]
    await rows.insert([{ id }])
    await db
      .atomic()
      .upsertRows(rows, [{ id: -id }])
      .commit()
    const stored = await tables.get(to).query({ limit: 3 })
    assert.deepEqual(
      stored,
      [{ id: -id }, { id }],
      `the target of ${alias} has other rows than were written to it`,
    )
    const [left, right] = await Promise.all([rows.delete([id, -id, 0]), rows.delete([id])])
    await this.#writeDuringSwitch(db, alias, targets)
    // A count is null if every reachable replica has loaded the collection since.
    if (left === null || right === null) return
    assert.equal(left + right, 2, 'two deletes did not count each row once')
    this.#rounds += 1
  }

  async #writeDuringSwitch(db: Database, alias: string, targets: readonly string[]): Promise<void> {
    const { tables } = db
    const [inserted, committed] = [++this.#serial, ++this.#serial]
    await Promise.all([
      tables.get(alias).insert([{ id: inserted }]),
      db
        .atomic()
        .upsertRows(alias, [{ id: committed }])
        .commit(),
      tables.setAlias(alias, targets[0] as string),
    ])
    const stored = await Promise.all(targets.map((name) => tables.get(name).query({ limit: 3 })))
    assert.deepEqual(
      stored
        .flat()
        .map(({ id }) => Number(id))
        .sort((left, right) => left - right),
      [inserted, committed],
      `a write did not apply in exactly one target of ${alias}`,
    )
    await Promise.all(targets.map((name) => tables.get(name).delete([inserted, committed])))
  }
}
