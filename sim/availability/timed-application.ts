/**
 * An application that makes every kind of call through one `connect()` handle, and records how long it waits.
 *
 * Every write increments a counter that belongs to this application. At the end, each counter must equal the number of
 * acknowledged writes, so a write that was lost or applied twice fails the run.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { HoldfastError } from '../../src/api/holdfast-error.ts'
import { increment } from '../../src/api/increment.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { SimRandom } from '../world/random.ts'

const PAUSE_MS_MAX = 300
const PUBLISH_PAUSE_MS_MAX = 100
const POLL_MS = 50
const COUNTERS = ['key write', 'row update', 'row insert', 'transaction', 'job add'] as const
/** The waits that include a call of the key pipeline. */
const PIPELINED = /^(key|job|publish)/
/** Marks the wait of a publish that stalled on a faulty node or connection, or of a call that was queued behind it. */
export const STALLED_PUBLISH = ' during a stalled publish'
const ROW = { updated: 0, transacted: 1 }

/** What all applications of a run have experienced. */
export type Experience = {
  /** The longest wait, by application and kind of call. */
  readonly waitsMs: Map<string, number>
  readonly failures: string[]
}

type World = { readonly clock: Clock; readonly random: SimRandom; readonly experience: Experience }

export class TimedApplication {
  readonly #world: World
  readonly #name: string
  readonly #db: Database
  readonly #started = new Map<string, number>()
  readonly #acknowledged = new Map<string, number>()
  /** When the last message arrived, by publisher. */
  readonly #heardMs = new Map<string, number>()
  readonly #loops: Promise<void>[] = []
  /** When the client last gave up a publish in flight. */
  #publishLostMs = Number.NEGATIVE_INFINITY
  #isStopped = false

  constructor(world: World, name: string, db: Database) {
    this.#world = world
    this.#name = name
    this.#db = db
  }

  /** Creates the table, and starts the worker and a subscription to the messages of `publishers`. */
  async prepare(publishers: readonly string[]): Promise<void> {
    const [db, name] = [this.#db, this.#name]
    const table = await db.tables.create(name, { schema: { n: 'integer' }, dimension: 2 })
    await table.insert(Object.values(ROW).map((id) => ({ id, n: 0, vector: [1, id] })))
    db.queues.get<number>(`{${name}}`).work(
      (job) => {
        this.#record('job start', job.data)
        return this.#time('job commit', () =>
          db.atomic().command('INCR', `{${name}}jobs`).complete(job).commit(),
        )
      },
      { concurrency: 32, onError: (error) => this.#fail('worker', error) },
    )
    for (const publisher of publishers) this.#heardMs.set(publisher, this.#world.clock.monotonicMs())
    this.#listen(await db.subscribe('news')).catch((error: unknown) => this.#fail('subscription', error))
  }

  /** Starts `callers` loops for each kind of call. */
  start(callers: number): void {
    const [db, name] = [this.#db, this.#name]
    const table = db.tables.get(name)
    let lastId = ROW.transacted
    const calls: Record<string, () => Promise<unknown>> = {
      'key write': () => db.keys.increment(name),
      'key read': () => this.#checkCounter('key write'),
      'row update': () => table.update([ROW.updated], { n: increment(1) }),
      'row insert': () => table.insert([{ id: ++lastId, n: 0, vector: [0, 1] }]),
      'row read': () => this.#checkCounter('row update'),
      search: async () => assert.equal((await table.search([1, 0], { limit: 1 }))[0]?.id, ROW.updated),
      'job add': () => db.queues.get(`{${name}}`).add(this.#world.clock.monotonicMs()),
    }
    for (const [kind, call] of Object.entries(calls))
      for (let caller = 0; caller < callers; caller++) this.#loops.push(this.#repeat(kind, call))
    const transact = (): Promise<void> =>
      db.transaction(async (tx) => {
        const [row] = await tx.table(name).get([ROW.transacted])
        await tx.table(name).update([ROW.transacted], { n: Number(row?.['n']) + 1 })
      })
    this.#loops.push(
      this.#repeat('transaction', transact),
      this.#repeat(
        'publish',
        () => db.publish('news', name).catch((error: unknown) => this.#allowUnknownOutcome(error)),
        PUBLISH_PAUSE_MS_MAX,
      ),
    )
  }

  /** Waits for the open calls and the remaining jobs, and checks the counters. */
  async finish(): Promise<void> {
    this.#isStopped = true
    for (const [publisher, heardMs] of this.#heardMs) this.#record(`subscription to ${publisher}`, heardMs)
    await Promise.all(this.#loops)
    while ((await this.#readCounter('job add')) < (this.#acknowledged.get('job add') ?? 0))
      await sleep(this.#world.clock, POLL_MS)
    for (const kind of COUNTERS) await this.#checkCounter(kind)
  }

  /** Messages may be lost while a subscription reconnects, so its wait is the gap between two messages of a publisher. */
  async #listen(messages: AsyncIterable<{ readonly text: string }>): Promise<void> {
    for await (const { text: publisher } of messages) {
      if (this.#isStopped) return
      this.#record(`subscription to ${publisher}`, this.#heardMs.get(publisher) as number)
      this.#heardMs.set(publisher, this.#world.clock.monotonicMs())
    }
  }

  async #checkCounter(kind: (typeof COUNTERS)[number]): Promise<void> {
    const acknowledged = this.#acknowledged.get(kind) ?? 0
    const stored = await this.#readCounter(kind)
    assert(stored >= acknowledged, `${this.#name}: a ${kind} was lost`)
    assert(stored <= (this.#started.get(kind) ?? 0), `${this.#name}: a ${kind} was applied twice`)
  }

  async #readCounter(kind: (typeof COUNTERS)[number]): Promise<number> {
    const [{ keys, tables }, name] = [this.#db, this.#name]
    if (kind === 'key write') return Number(await keys.get(name))
    if (kind === 'job add') return Number(await keys.get(`{${name}}jobs`))
    if (kind === 'row insert') return (await tables.get(name).count()) - Object.keys(ROW).length
    const [row] = await tables.get(name).get([kind === 'row update' ? ROW.updated : ROW.transacted])
    return Number(row?.['n'])
  }

  async #repeat(kind: string, call: () => Promise<unknown>, pauseMsMax = PAUSE_MS_MAX): Promise<void> {
    const { clock, random } = this.#world
    while (!this.#isStopped) {
      await this.#time(kind, call)
      await sleep(clock, random.next() * pauseMsMax)
    }
  }

  async #time(kind: string, call: () => Promise<unknown>): Promise<void> {
    const startedMs = this.#world.clock.monotonicMs()
    this.#started.set(kind, (this.#started.get(kind) ?? 0) + 1)
    try {
      await call()
      this.#acknowledged.set(kind, (this.#acknowledged.get(kind) ?? 0) + 1)
    } catch (error) {
      this.#fail(kind, error)
    }
    this.#record(kind, startedMs)
  }

  #record(kind: string, sinceMs: number): void {
    const { clock, experience } = this.#world
    const wasHeld = PIPELINED.test(kind) && sinceMs <= this.#publishLostMs
    const key = `${this.#name} ${kind}${wasHeld ? STALLED_PUBLISH : ''}`
    const waitMs = Math.round(clock.monotonicMs() - sinceMs)
    experience.waitsMs.set(key, Math.max(waitMs, experience.waitsMs.get(key) ?? 0))
  }

  #fail(kind: string, error: unknown): void {
    this.#world.experience.failures.push(`${this.#name} ${kind}: ${String(error)}`)
  }

  /** A message is delivered at most once, so the client cannot repeat a publish that was in flight on a lost connection. */
  #allowUnknownOutcome(error: unknown): void {
    if (!(error instanceof HoldfastError && error.code === 'outcomeUnknown')) throw error
    this.#publishLostMs = this.#world.clock.monotonicMs()
  }
}
