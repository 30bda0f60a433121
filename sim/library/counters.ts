/**
 * Applications race to create and increment the same counters with `upsert`, in single calls, commits and transactions. Each call
 * of a round owns one base-4 digit of the counter, so the final value shows how often that call was applied.
 * No call has a key command, so receipts deduplicate their frames.
 */
import assert from 'node:assert/strict'
import { increment } from '../../src/api/increment.ts'
import { sleep } from '../../src/env/clock.ts'
import { Application, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { rejectionOf } from './transactions.ts'

export const COUNTED_TABLE = 'counted'
const COUNTERS = {
  hashTag: COUNTED_TABLE,
  schema: { name: 'string', total: 'integer' },
  unique: ['name'],
} as const
const WRITERS = 3
/** Simultaneous calls of one writer share a frame, and the frames of different writers form a chain of commands. */
const CALLS_PER_ROUND = 12
const BASE = 4
const PAUSE_MS_MAX = 400

type Outcome = 'applied' | ReturnType<typeof rejectionOf>

export class Counters implements LibraryWorkload {
  readonly #writers: readonly Application[]
  /** The outcomes of each round's calls. The number of a round is the ID of its counter. */
  readonly #rounds: (readonly Outcome[])[] = []
  readonly #done: Promise<void>

  constructor(world: LibraryWorld) {
    world.onKey(`{${COUNTED_TABLE}}`)
    this.#writers = Array.from({ length: WRITERS }, (_, at) => new Application(world, `counter-${at}`))
    this.#done = this.#run(this.#writers[0] as Application)
  }

  async #run(first: Application): Promise<void> {
    const { tables } = await first.db
    await first.retry(() => tables.create(COUNTED_TABLE, COUNTERS))
    await first.repeat(PAUSE_MS_MAX, async () => {
      const calls = Array.from({ length: CALLS_PER_ROUND }, (_, digit) =>
        add(this.#writers[digit % WRITERS] as Application, this.#rounds.length, BASE ** digit),
      )
      this.#rounds.push(await Promise.all(calls))
    })
  }

  async verify(): Promise<number> {
    await this.#done
    const reader = this.#writers[0] as Application
    const counters = (await reader.db).tables.get(COUNTED_TABLE, COUNTERS)
    const rows = await reader.retry(() => counters.get([...this.#rounds.keys()]))
    for (const [id, outcomes] of this.#rounds.entries())
      for (const [digit, outcome] of outcomes.entries()) {
        const times = Math.floor((rows.find((row) => row.id === id)?.total ?? 0) / BASE ** digit) % BASE
        const details = JSON.stringify({ id, digit, outcome, times })
        assert(outcome !== 'uniqueViolation', `an upsert of a counter violated its constraint\n${details}`)
        assert(
          outcome === 'unknown' ? times <= 1 : times === Number(outcome === 'applied'),
          `an upsert of a counter was lost or repeated\n${details}`,
        )
      }
    await Promise.all(this.#writers.map((writer) => writer.close()))
    return this.#rounds.flat().filter((outcome) => outcome === 'applied').length
  }
}

async function add(writer: Application, id: number, amount: number): Promise<Outcome> {
  const { random, clock } = writer
  const db = await writer.db
  const counters = db.tables.get(COUNTED_TABLE, COUNTERS)
  const rows = [{ id, name: `counter ${id}`, total: amount }]
  const options = { by: id % 2 === 0 ? 'id' : 'name', update: { total: increment(amount) } } as const
  const single = (): Promise<unknown> => counters.upsert(rows, options)
  const write = random.pick([
    single,
    single,
    single,
    () => db.transaction((tx) => tx.table(counters).upsert(rows, options)),
    () =>
      db.transaction(async (tx) => {
        const [stored] = await tx.table(counters).get([id])
        await tx.table(counters).upsert(rows.map((row) => ({ ...row, total: (stored?.total ?? 0) + amount })))
      }),
    async () => assert((await db.atomic().upsertRows(counters, rows, options).commit()).ok),
  ])
  await sleep(clock, random.next() * random.pick([0, 0, 2, 20]))
  return write().then(() => 'applied' as const, rejectionOf)
}
