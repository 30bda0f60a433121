/**
 * The collection in which a database records its migrations: the completed steps and schema changes, the position of each backfill, and a lock.
 * The lock needs no synchronized clocks: its holder counts up, and another process takes it once the count has stalled.
 */

import type { Database, Id, Transaction } from '../../api/api.ts'
import { invalidArgument } from '../../api/arguments.ts'
import { increment } from '../../api/increment.ts'
import type { TypedCollection } from '../../api/schema-types.ts'
import { MIGRATION_JOURNAL } from '../../base/ids.ts'
import { fromWideJson, toWideJson } from '../../base/wide-json.ts'
import type { ClientEnv } from '../../client/client-env.ts'
import { BUCKET_JOURNAL, bucketOf } from '../../collections/sharding.ts'

export type MigratedDatabase = Pick<Database, 'collections' | 'transaction'>
/** `after` is the last key that a backfill has passed, and `rows` the number of rows up to it. */
export type Position = {
  readonly after: Id | null
  readonly rows: number
  readonly isDone: boolean
  /** The collection that holds the later positions, after `relocate`. */
  readonly journal?: string
}

const OPTIONS = { id: 'string', schema: { value: 'string', count: 'integer' } } as const
const LOCK = 'lock'
const START: Position = { after: null, rows: 0, isDone: false }
const LOCK_TIMEOUT_MS = 15_000

export class Journal {
  readonly #db: MigratedDatabase
  readonly #env: ClientEnv
  readonly #rows: TypedCollection<typeof OPTIONS>
  readonly #owner: string
  /** The state of another process's lock, and when this process first saw it. */
  #seen = { state: '', sinceMs: 0 }

  constructor(db: MigratedDatabase, env: ClientEnv) {
    this.#db = db
    this.#env = env
    this.#rows = db.collections.get(MIGRATION_JOURNAL, OPTIONS)
    this.#owner = env.uniqueId()
  }

  async create(): Promise<void> {
    await this.#db.collections.create(MIGRATION_JOURNAL, OPTIONS)
  }

  async pending<Step extends { readonly name: string }>(steps: readonly Step[]): Promise<Step[]> {
    const done = new Set((await this.#rows.get(steps.map(({ name }) => `step ${name}`))).map(({ id }) => id))
    return steps.filter(({ name }) => !done.has(`step ${name}`))
  }

  async tryLock(): Promise<boolean> {
    const [held] = await this.#rows.get([LOCK])
    const value = this.#owner
    if (held === undefined)
      return (await this.#rows.insert([{ id: LOCK, value, count: 0 }], { onConflict: 'ignore' })).length === 1
    const [state, nowMs] = [`${held.value} ${held.count}`, this.#env.clock.monotonicMs()]
    if (state !== this.#seen.state) this.#seen = { state, sinceMs: nowMs }
    return (
      nowMs - this.#seen.sinceMs >= LOCK_TIMEOUT_MS &&
      (await this.#rows.update({ where: held }, { value })) === 1
    )
  }

  /** False if another process has taken the lock. */
  async renew(): Promise<boolean> {
    return (
      (await this.#rows.update({ where: { id: LOCK, value: this.#owner } }, { count: increment(1) })) === 1
    )
  }

  async unlock(): Promise<void> {
    await this.#rows.delete({ where: { id: LOCK, value: this.#owner } })
  }

  /** Records the step. False if another process has taken the lock. */
  complete(name: string): Promise<boolean> {
    const row = { id: `step ${name}`, value: new Date(this.#env.clock.wallMs()).toISOString(), count: 0 }
    return this.#db.transaction(async (tx) => {
      const rows = tx.collection(this.#rows)
      if ((await rows.get([LOCK]))[0]?.value !== this.#owner) return false
      await rows.upsert([row])
      return true
    })
  }

  async has(key: string): Promise<boolean> {
    return (await this.#rows.get([key])).length > 0
  }

  async add(key: string): Promise<void> {
    await this.#rows.upsert([{ id: key, value: '', count: 0 }])
  }

  async position(key: string): Promise<Position> {
    const found = await this.current(key, START)
    return found.journal === undefined ? found : this.current(key, found)
  }

  /** Reads the collection that holds the successors of `known`. */
  async current(key: string, known: Position, tx?: Transaction): Promise<Position> {
    const rows = this.#db.collections.get(known.journal ?? MIGRATION_JOURNAL, OPTIONS)
    const [row] = await (tx?.collection(rows) ?? rows).get([key])
    return row === undefined ? known : (fromWideJson(row.value) as Position)
  }

  async advance(
    key: string,
    position: Position,
    tx: Transaction,
    name: string = position.journal ?? MIGRATION_JOURNAL,
  ): Promise<void> {
    await tx.collection(name).upsert([{ id: key, value: toWideJson(position), count: position.rows }])
  }

  /** Positions follow the order of a scan, so an interrupted backfill cannot continue after `shardBy` has changed. */
  async requireOrder(key: string, shardBy: string | undefined, { after }: Position): Promise<void> {
    const id = `${key} shardBy`
    if (shardBy !== undefined && after === null)
      await this.#rows.insert([{ id, value: shardBy, count: 0 }], { onConflict: 'ignore' })
    if ((await this.#rows.get([id]))[0]?.value !== shardBy)
      throw invalidArgument(
        'shardBy has changed since the backfill was interrupted; rebuild the table with its previous shardBy, or rename the step to update all rows again',
      )
  }

  async createBuckets(): Promise<void> {
    await this.#db.collections.create(BUCKET_JOURNAL, { ...OPTIONS, shardBy: 'id' })
  }

  /** Records that a backfill of a sharded table has passed all buckets. */
  finish(key: string, rows: number): Promise<void> {
    return this.#db.transaction((tx) => this.advance(key, { after: null, rows, isDone: true }, tx))
  }

  /** Continues a backfill's positions in the slot of its collection, because a transaction cannot span groups. */
  async relocate(key: string, hashTag: string): Promise<Position> {
    const { name: journal } = await this.#db.collections.create(`${MIGRATION_JOURNAL}_${hashTag}`, {
      ...OPTIONS,
      hashTag,
    })
    await this.#db.transaction(async (tx) =>
      this.advance(key, { journal, ...(await this.current(key, START, tx)) }, tx, MIGRATION_JOURNAL),
    )
    return this.position(key)
  }
}

/** The ID of the row that holds a backfill's position in one bucket, and is itself stored in that bucket. */
export function keyInBucket(key: string, bucket: number): string {
  for (let suffix = 0; ; suffix++) if (bucketOf(`${key} ${suffix}`) === bucket) return `${key} ${suffix}`
}
