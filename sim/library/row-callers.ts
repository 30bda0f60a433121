/** Runs a model test (row-rounds.ts or field-rounds.ts) from three applications. After a failed call, it continues with new collections. */
import { Application, type LibraryWorkload, type LibraryWorld } from './application.ts'
import type { FieldRounds } from './field-rounds.ts'
import { RowRounds } from './row-rounds.ts'
import { rejectionOf } from './transactions.ts'

const PAUSE_MS_MAX = 300

export class RowCallers implements LibraryWorkload {
  readonly #applications: readonly Application[]
  readonly #done: Promise<void>
  #checked = 0

  constructor(world: LibraryWorld, Rounds: typeof RowRounds | typeof FieldRounds = RowRounds) {
    this.#applications = [1, 2, 3].map((number) => new Application(world, `row-caller-${number}`))
    const first = this.#applications[0] as Application
    let rounds: RowRounds | FieldRounds | null = null
    let generation = 0
    this.#done = first.repeat(PAUSE_MS_MAX, async (db) => {
      try {
        if (rounds === null) {
          rounds = new Rounds(first.random, `modelled${++generation}`)
          await rounds.create(db)
        }
        this.#checked += await rounds.run(await Promise.all(this.#applications.map((one) => one.db)))
      } catch (error) {
        rejectionOf(error)
        rounds = null
      }
    })
  }

  async verify(): Promise<number> {
    await this.#done
    await Promise.all(this.#applications.map((application) => application.close()))
    return this.#checked
  }
}
