/**
 * Writes through `connect()` with its default settings throughout a run, and finally checks that each write was applied once
 * and in call order. A write may fail, because faults overlap.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Database, increment } from '../../../src/connect.ts'
import type { Endpoint } from './node-process.ts'

const NAME = 'library_writes'
/** The key calls that are in flight together. */
const BURST = 4
const PAUSE_MS = 50

export class LibraryWriter {
  readonly #db: Database
  readonly #loops: readonly Promise<void>[]
  readonly #acknowledged: number[] = []
  #lastNumber = 0
  #updates = { acknowledged: 0, failed: 0 }
  #isStopped = false

  static async start(endpoints: readonly Endpoint[]): Promise<LibraryWriter> {
    const db = await connect(`holdfast://${endpoints.map(({ host, port }) => `${host}:${port}`).join()}`)
    const table = await db.tables.create(NAME, { schema: { n: 'integer' } })
    await table.insert([{ id: 1, n: 0 }])
    return new LibraryWriter(db)
  }

  constructor(db: Database) {
    this.#db = db
    this.#loops = [this.#repeat(() => this.#push()), this.#repeat(() => this.#update())]
  }

  /** Returns one message per violation. */
  async finish(): Promise<readonly string[]> {
    this.#isStopped = true
    await Promise.all(this.#loops)
    await using db = this.#db
    const list = ((await db.keys.command('LRANGE', NAME, 0, -1)) as readonly unknown[]).map(Number)
    const count = Number((await db.tables.get(NAME).get([1]))[0]?.['n'])
    const stored = new Set(list)
    const { acknowledged, failed } = this.#updates
    const violations = [
      ...list
        .filter((number, at) => number <= (list[at - 1] ?? 0))
        .map((number) => `applied write ${number} twice or out of order`),
      ...this.#acknowledged.filter((number) => !stored.has(number)).map((number) => `lost write ${number}`),
    ]
    if (!(count >= acknowledged && count <= acknowledged + failed))
      violations.push(
        `applied ${count} row updates, of which ${acknowledged} were acknowledged and ${failed} failed`,
      )
    if (acknowledged === 0 || this.#acknowledged.length === 0) violations.push('completed no writes')
    return violations.map((violation) => `connect() ${violation}`)
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      await step()
      await sleep(PAUSE_MS)
    }
  }

  async #push(): Promise<void> {
    const numbers = Array.from({ length: BURST }, () => ++this.#lastNumber)
    const results = await Promise.allSettled(
      numbers.map((number) => this.#db.keys.command('RPUSH', NAME, number)),
    )
    this.#acknowledged.push(...numbers.filter((_, at) => results[at]?.status === 'fulfilled'))
  }

  async #update(): Promise<void> {
    const [{ status }] = await Promise.allSettled([
      this.#db.tables.get(NAME).update([1], { n: increment(1) }),
    ])
    this.#updates[status === 'fulfilled' ? 'acknowledged' : 'failed'] += 1
  }
}
