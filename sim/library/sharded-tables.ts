/**
 * Tenants with equal row IDs write one sharded table while its buckets move. Every read, of one tenant or of all, must return each
 * acknowledged row once, no rejected or deleted row, and no row of another tenant. A counter row per tenant reveals a write that
 * was applied twice.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { increment } from '../../src/api/increment.ts'
import type { TypedCollection } from '../../src/api/schema-types.ts'
import type { TransactionCollection } from '../../src/api/transaction-types.ts'
import { procedure } from '../../src/library/procedures/procedure.ts'
import { bucketOf } from '../../src/state/tables/columns/sharding.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { rejectionOf } from './transactions.ts'

const NAME = 'sharded_orders'
const ORDERS = {
  shardBy: 'tenant',
  dimension: 2,
  metric: 'L2',
  schema: { tenant: 'string', writer: 'string', total: 'integer' },
} as const
const COUNTER_ID = 0
const ROWS_MAX = 4_000
const WRITE_PAUSE_MS_MAX = 120
const READ_PAUSE_MS_MAX = 400

export const TENANT_BUCKETS: readonly number[] = [0, 7, 15]
/** Two for each bucket. */
export const TENANTS: readonly string[] = TENANT_BUCKETS.flatMap((bucket) =>
  Array.from({ length: 200 }, (_, at) => `t${at}`)
    .filter((name) => bucketOf(name) === bucket)
    .slice(0, 2),
)

type Order = { readonly tenant: string; readonly id: number; readonly writer: string; readonly total: number }
type Orders = TransactionCollection<TypedCollection<typeof ORDERS, 'tenant'>>
/** `unknown` also covers a write in flight. */
type Presence = 'stored' | 'absent' | 'unknown'
type Tenant = {
  readonly name: string
  /** By row ID. An ID is inserted at most once. */
  readonly rows: Presence[]
  /** The bounds of the counter. */
  totalMin: number
  totalMax: number
}

export const ORDER_PROCEDURES = {
  addOrder: procedure({ tables: { [NAME]: ORDERS } }, (tx, { tenant, id }: Pick<Order, 'tenant' | 'id'>) =>
    addOrder(tx.table(NAME), tenant, id),
  ),
}

export class ShardedTables implements LibraryWorkload {
  readonly #reader: Application
  readonly #writers: readonly Application[]
  readonly #tenants = TENANTS.map((name): Tenant => ({ name, rows: ['stored'], totalMin: 0, totalMax: 0 }))
  readonly #done: Promise<unknown>
  #checkedReads = 0

  constructor(world: LibraryWorld) {
    this.#reader = new Application(world, 'sharded-reader')
    this.#writers = [1, 2].map((number) => new Application(world, `sharded-writer-${number}`))
    this.#done = this.#run()
  }

  async verify(): Promise<number> {
    await this.#done
    for (const application of [this.#reader, ...this.#writers]) {
      const orders = (await application.db).tables.get(NAME, ORDERS)
      await application.retry(() => this.#check(this.#tenants, () => orders.query({ limit: ROWS_MAX })))
      await application.close()
    }
    return this.#checkedReads
  }

  async #run(): Promise<void> {
    const reader = this.#reader
    const { tables } = await reader.db
    const orders = await reader.retry(() => tables.create(NAME, ORDERS))
    const counters = TENANTS.map((tenant) => rowOf(tenant, COUNTER_ID))
    // A delayed attempt must not reset a counter.
    await reader.retry(() => orders.insert(counters, { onConflict: 'ignore' }))
    await Promise.all([
      reader.repeat(READ_PAUSE_MS_MAX, (db) => this.#read(db).catch(failureOf)),
      // Tenants share a handle, so that it can send their commits as a group.
      ...this.#tenants.map((tenant) => {
        const writer = reader.random.pick(this.#writers)
        return writer.repeat(WRITE_PAUSE_MS_MAX, (db) => write(db, writer, tenant))
      }),
    ])
  }

  #read({ tables }: Database): Promise<void> {
    const { random } = this.#reader
    const orders = tables.get(NAME, ORDERS)
    const one = random.chance(0.5) ? random.pick(this.#tenants) : null
    const tenants = one === null ? this.#tenants : [one]
    const options = { limit: ROWS_MAX, ...(one && { where: { tenant: one.name } }) }
    const keys = tenants.flatMap(({ name, rows }) => rows.map((_, id) => ({ tenant: name, id })))
    const reads: (() => Promise<readonly Order[]>)[] = [
      () => orders.query(options),
      () => orders.get(keys),
      async () => (await orders.search([0, 0], options)).map(({ row }) => row),
    ]
    return this.#check(tenants, random.pick(reads))
  }

  async #check(tenants: readonly Tenant[], read: () => Promise<readonly Order[]>): Promise<void> {
    const before = structuredClone(tenants)
    const found = await read()
    for (const { tenant, id, writer } of found)
      assert(
        writer === tenant && tenants.some(({ name, rows }) => name === tenant && id < rows.length),
        `a read returned another tenant's row: ${tenant}/${id}, written by ${writer}`,
      )
    for (const [at, after] of tenants.entries())
      checkTenant(
        before[at] as Tenant,
        after,
        found.filter(({ tenant }) => tenant === after.name),
      )
    this.#checkedReads += 1
  }
}

/** `before` and `after` are the model at the start and at the end of the read. */
function checkTenant(before: Tenant, after: Tenant, found: readonly Order[]): void {
  const rows = new Map(found.map((row) => [row.id, row]))
  assert.equal(rows.size, found.length, `a read returned a row of ${after.name} twice`)
  for (const [id, presence] of before.rows.entries()) {
    if (presence === 'absent') assert(!rows.has(id), `a rejected or deleted row exists: ${after.name}/${id}`)
    if (presence === 'stored' && after.rows[id] === 'stored')
      assert(rows.has(id), `an acknowledged row is lost: ${after.name}/${id}`)
  }
  const { total } = rows.get(COUNTER_ID) as Order
  assert(total >= before.totalMin, `an increment is lost: ${after.name} has ${total} of ${before.totalMin}`)
  assert(
    total <= after.totalMax,
    `an increment was repeated: ${after.name} has ${total} of ${after.totalMax}`,
  )
}

function rowOf(tenant: string, id: number): Order & { readonly vector: number[] } {
  return { tenant, id, writer: tenant, total: 0, vector: [id, 1] }
}

async function write(db: Database, { random }: Application, tenant: Tenant): Promise<void> {
  const { name, rows } = tenant
  const orders = db.tables.get(NAME, ORDERS)
  const kind = random.pick(['insert', 'increment', 'atomic', 'transaction', 'procedure', 'delete'] as const)
  const id = kind === 'delete' ? random.below(rows.length) : rows.length
  if (kind === 'delete' && (id === COUNTER_ID || rows[id] !== 'stored')) return
  const [added, counter] = [[rowOf(name, id)], [{ tenant: name, id: COUNTER_ID }]]
  const changes = { total: increment(1) }
  const calls: Record<typeof kind, () => Promise<unknown>> = {
    insert: () => orders.insert(added),
    delete: () => orders.delete([{ tenant: name, id }]),
    increment: () => orders.update(counter, changes),
    atomic: () => db.atomic().insertRows(orders, added).updateRows(orders, counter, changes).commit(),
    transaction: () => db.transaction((tx) => addOrder(tx.table(orders), name, id)),
    procedure: () => db.procedures.call('addOrder', { tenant: name, id }, { tenant: name }),
  }
  const step = kind === 'insert' || kind === 'delete' ? 0 : 1
  if (kind !== 'increment') rows[id] = 'unknown'
  tenant.totalMax += step
  const outcome = await calls[kind]().then(() => 'applied', faultOf)
  if (outcome === 'unknown') return
  const isApplied = outcome === 'applied'
  if (isApplied) tenant.totalMin += step
  else tenant.totalMax -= step
  if (kind !== 'increment') rows[id] = isApplied === (kind === 'delete') ? 'absent' : 'stored'
}

async function addOrder(orders: Orders, tenant: string, id: number): Promise<void> {
  const counter = [{ tenant, id: COUNTER_ID }]
  const [row] = await orders.get(counter)
  assert(row?.writer === tenant, `a transaction did not find the counter of ${tenant}`)
  await orders.update(counter, { total: row.total + 1 })
  await orders.insert([rowOf(tenant, id)])
}

/** Every write is valid and covers one tenant, so only a fault may fail it. */
export function faultOf(error: Error & { readonly code?: string }): string {
  if (/^(cross|unique|parameter)/.test(error.code ?? '')) throw error
  return rejectionOf(error)
}
