/** The application of the growth drill. It uses no hash tag, retries no call, and remembers what the database has acknowledged. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Database, increment } from '../../../src/index.ts'

const TENANTS = 500
const LOAD_BATCH_ROWS = 2_000
const PAUSE_MS = 20
const DRAIN_TIMEOUT_MS = 60_000
const ACCOUNTS = { id: 'string', schema: { uploads: 'integer' } } as const
const NOTES = { shardBy: 'tenant', schema: { tenant: 'string', body: 'string', edits: 'integer' } } as const

const range = (length: number, from = 0): number[] => Array.from({ length }, (_, at) => from + at)
const tenantOf = (serial: number): string => `tenant ${serial % TENANTS}`
/** All tenants use the same IDs. */
const keyOf = (serial: number) => ({ tenant: tenantOf(serial), id: Math.floor(serial / TENANTS) })
const noteOf = (serial: number, edits = 0) => ({
  ...keyOf(serial),
  body: `${serial} `.padEnd(200, '.'),
  edits,
})

async function declare(db: Database) {
  const accounts = await db.tables.create('accounts', ACCOUNTS)
  const notes = await db.tables.create('notes', NOTES)
  return { db, accounts, notes, uploads: db.queues.get<number>('uploads') }
}
type Handles = Awaited<ReturnType<typeof declare>>

export class Application {
  readonly #initialRows: number
  readonly #edits = new Map<number, number>()
  readonly #errors: unknown[] = []
  #uploads = 0
  #calls = 0
  #slowestMs = 0

  constructor(initialRows: number) {
    this.#initialRows = initialRows
  }

  get shardedRows(): number {
    return this.#initialRows + this.#uploads
  }

  /** Keeps the database under load until `operate` ends. Then checks all data, and closes the database. */
  async run(db: Database, operate: () => Promise<void>): Promise<void> {
    const stopping = new AbortController()
    try {
      const handles = await declare(db)
      if (this.#uploads === 0) await this.#load(handles)
      handles.uploads.work(
        async (job) => {
          await handles.notes.upsert([noteOf(job.data)])
          await db.atomic().command('INCR', 'stored').complete(job).commit()
        },
        { concurrency: 8, onError: (error) => void this.#errors.push(error) },
      )
      const steps = [
        ...range(3).map(() => () => this.#upload(handles)),
        () => this.#edit(handles),
        () => this.#read(handles),
      ]
      const callers = steps.map((step) => this.#repeat(step, stopping.signal))
      await operate().finally(() => stopping.abort())
      await Promise.all(callers)
      await this.#checkData(handles)
      assert.deepEqual(this.#errors, [])
    } finally {
      await db.close()
    }
  }

  /** Fails if a call has failed. Describes the requests since the last check. */
  checkCalls(): string {
    assert.deepEqual(this.#errors.slice(0, 3), [])
    assert(this.#calls > 0, 'the application made no progress')
    const summary = `${this.#calls} requests, none failed, the slowest took ${Math.round(this.#slowestMs)} ms`
    this.#calls = 0
    this.#slowestMs = 0
    return summary
  }

  async #load({ accounts, notes }: Handles): Promise<void> {
    await accounts.insert(range(TENANTS).map((serial) => ({ id: tenantOf(serial), uploads: 0 })))
    for (let from = 0; from < this.#initialRows; from += LOAD_BATCH_ROWS)
      await notes.upsert(
        range(Math.min(LOAD_BATCH_ROWS, this.#initialRows - from), from).map((serial) => noteOf(serial)),
      )
  }

  async #repeat(step: () => Promise<void>, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const startedMs = performance.now()
      await step().catch((error: unknown) => this.#errors.push(error))
      this.#calls += 1
      this.#slowestMs = Math.max(this.#slowestMs, performance.now() - startedMs)
      await sleep(PAUSE_MS)
    }
  }

  async #upload({ db, accounts, uploads }: Handles): Promise<void> {
    const serial = this.#initialRows + this.#uploads++
    await db.transaction(async (tx) => {
      await tx.table(accounts).update([tenantOf(serial)], { uploads: increment(1) })
      tx.command('INCR', 'accepted')
      tx.enqueue(uploads, serial)
    })
  }

  async #edit({ db, notes }: Handles): Promise<void> {
    const serial = randomInt(this.#initialRows)
    const [key, edits] = [keyOf(serial), this.#edits.get(serial) ?? 0]
    await db.transaction(async (tx) => {
      assert.deepEqual(await tx.table(notes).get([key]), [noteOf(serial, edits)])
      await tx.table(notes).update([key], { edits: increment(1) })
    })
    await db
      .atomic()
      .updateRows(notes, [key], { edits: increment(1) })
      .commit()
    this.#edits.set(serial, edits + 2)
  }

  async #read({ db, notes }: Handles): Promise<void> {
    const tenant = tenantOf(randomInt(TENANTS))
    const [first] = await notes.query({ where: { tenant }, limit: 10 })
    assert.deepEqual([first?.tenant, first?.id], [tenant, 0])
    assert.equal(await notes.count({ where: { id: 0 } }), TENANTS)
    const [accepted, stored] = (await db.keys.command('MGET', 'accepted', 'stored')) as unknown[]
    assert(Number(stored) <= Number(accepted))
  }

  async #checkData({ db, accounts, notes }: Handles): Promise<void> {
    const signal = AbortSignal.timeout(DRAIN_TIMEOUT_MS)
    while (Number(await db.keys.get('stored')) < this.#uploads) await sleep(100, null, { signal })
    let charged = 0
    for await (const { uploads } of accounts.scan()) charged += uploads
    for (const total of [charged, await db.keys.get('accepted'), await db.keys.get('stored')])
      assert.equal(Number(total), this.#uploads)
    const missing = new Set(range(this.shardedRows))
    for await (const row of notes.scan()) {
      const serial = Number.parseInt(row.body, 10)
      assert(missing.delete(serial), `row ${serial} is a duplicate`)
      assert.deepEqual(row, noteOf(serial, this.#edits.get(serial)))
    }
    assert.equal(missing.size, 0)
    console.log(`checked ${this.shardedRows} rows and ${this.#uploads} jobs`)
  }
}
