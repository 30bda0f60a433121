/** A procedure module for tests. Real nodes load this file, and the simulator takes its exports. */

import { increment, type Job, procedure, type Row } from '../../src/connect.ts'

export const ACCOUNTS = { schema: { cents: 'integer', email: 'string?' }, unique: ['email'] } as const
export const ENTRIES = {
  id: 'auto',
  schema: { accountId: 'integer', cents: 'integer' },
  references: [{ from: ['accountId'], table: 'accounts', onDelete: 'cascade' }],
} as const
export const NOTES = { id: 'auto', schema: { tenant: 'string', text: 'string' }, shardBy: 'tenant' } as const
const accounts = { tables: { accounts: ACCOUNTS } } as const

type Transfer = { readonly from: number; readonly to: number; readonly cents: number }

/** Writes before it checks, so a refusal must roll back. Returns the new balance of `from`. */
export const transfer = procedure(
  { tables: { accounts: ACCOUNTS, entries: ENTRIES } },
  async (tx, { from, to, cents }: Transfer) => {
    await tx.table('accounts').updateOne({ id: to }, { cents: increment(cents) })
    await tx.table('entries').insert([{ accountId: to, cents }])
    const payer = await tx.table('accounts').updateOne({ id: from }, { cents: increment(-cents) })
    if (payer.cents < 0)
      throw Object.assign(new Error('the account is short'), { name: 'Refusal', code: 'short' })
    return payer.cents
  },
)

export const setEmail = procedure(accounts, async (tx, [id, email]: readonly [number, string]) => {
  await tx.table('accounts').update([id], { email })
})

export const closeAccount = procedure(accounts, (tx, id: number) => tx.table('accounts').delete([id]))

/** Inserts one row at a time. An entry with an `id` chooses its key. */
export const addEntries = procedure(
  { tables: { entries: ENTRIES } },
  async (tx, rows: readonly { id?: number; accountId: number; cents: number }[]) => {
    const ids = []
    for (const { id, ...row } of rows)
      ids.push(
        ...(await (id === undefined
          ? tx.table('entries').insert([row])
          : tx.table('entries').upsert([{ id, ...row }]))),
      )
    return ids
  },
)

export const statement = procedure(
  {
    tables: { accounts: ACCOUNTS, entries: ENTRIES },
    relations: { accounts: { entries: { many: 'entries', to: 'accountId' } } },
  },
  (tx, id: number) => tx.table('accounts').getOne({ id }, { with: { entries: true } }),
)

/** Counts its call in account 1, and returns its argument. */
export const echo = procedure(accounts, async (tx, value: unknown) => {
  await tx.table('accounts').update([1], { cents: increment(1) })
  return value
})

/** Runs each `[method, ...arguments]` on the table `things`, and returns its result or the code and message of its error. */
export const script = procedure({ tables: { things: {} } }, (tx, steps: readonly Step[]) =>
  runSteps(tx.table('things'), steps),
)

export type Step = readonly [method: string, ...parameters: unknown[]]

export async function runSteps(table: object, steps: readonly Step[]): Promise<unknown[]> {
  const results = []
  for (const [method, ...parameters] of steps) {
    const call = (table as Record<string, (...all: unknown[]) => Promise<unknown>>)[method]
    results.push(await call?.(...parameters).catch(({ code, message }: Row) => ({ code, message })))
  }
  return results
}

/** Changes the arrays that it has written and read, and returns the rows afterwards. */
export const scribble = procedure({ tables: { things: {} } }, async (tx, row: Row) => {
  const things = tx.table('things')
  await things.insert([row])
  for (const one of [row, ...(await things.query({ limit: 9 }))])
    for (const value of Object.values(one)) (value as number[] | null)?.fill?.(9)
  return things.query({ limit: 9 })
})

export const sendMail = procedure({ ...accounts, queues: ['mail'] }, async (tx, cents: number) => {
  await tx.table('accounts').update([1], { cents: increment(cents) })
  tx.enqueue(cents === 7 ? 'other' : 'mail', { cents })
  if (cents < 0) throw new Error('negative')
})

export const deliver = procedure(
  { ...accounts, queues: ['mail'] },
  async (tx, job: Job<{ cents: number }>) => {
    await tx.table('accounts').update([2], { cents: increment(job.data.cents) })
    tx.complete(job)
  },
)

export const addNote = procedure(
  { tables: { notes: NOTES }, queues: ['mail'] },
  async (tx, tenant: string) => {
    await tx.table('notes').insert([{ tenant, text: 'hello' }])
    tx.enqueue('mail', { tenant })
    return tx.table('notes').count({ where: { tenant } })
  },
)
