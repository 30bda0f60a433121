/** A procedure module whose calls misbehave. Each first adds 1,000 to the counter, which must never be stored. */

import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { increment, type ProcedureTransaction, procedure } from '../../src/connect.ts'

export const COUNTERS = { schema: { n: 'integer' } } as const
const tables = { counters: COUNTERS }
type Tx = ProcedureTransaction<typeof tables>

const add = (tx: Tx, n: number) => tx.table('counters').updateOne({ id: 1 }, { n: increment(n) })
const faulty = (misbehave: (tx: Tx) => unknown) =>
  procedure({ tables }, async (tx, _variant?: number) => {
    await add(tx, 1_000)
    return misbehave(tx)
  })
const spin = (): never => {
  for (;;);
}

// A timer of the module must not keep the node from stopping.
setInterval(() => {}, 1_000)

export const count = procedure({ tables }, async (tx) => (await add(tx, 1)).n)

export const awaitsTimer = faulty(() => sleep(1))
export const awaitsFile = faulty(() => readFile(import.meta.filename))
export const awaitsForever = faulty(() => new Promise(() => {}))
export const readsForever = faulty(async (tx) => {
  for (;;) await add(tx, 1).catch(() => {})
})
export const exits = faulty(() => {
  try {
    process.exit(1)
  } catch {
    return 'survived'
  }
})
export const returnsFunction = faulty(() => spin)
export const leavesRejection = faulty(() => void Promise.reject(new Error('stray')))
/** The busy wait ends the round's slice, so the node defers the insert. */
export const forgetsAwait = faulty((tx) => {
  for (const endMs = performance.now() + 10; performance.now() < endMs;);
  void tx.table('counters').insert([{ id: 1, n: 0 }])
})
export const throwsInMicrotask = faulty(() =>
  queueMicrotask(() => {
    throw new Error('stray')
  }),
)
export const overflowsStack = faulty(function recurse(): number {
  return recurse() + 1
})

export const overflowsInStatement = faulty(function recurse(tx): unknown {
  return [
    tx
      .table('counters')
      .get([1])
      .catch(() => {}),
    recurse(tx),
  ]
})

export const loops = procedure({ tables }, (_tx, _variant?: number) => spin())
export const loopsAfterAwait = faulty(spin)
export const chainsMicrotasks = faulty(async () => {
  for (;;) await Promise.resolve()
})
export const fillsHeap = faulty(() => {
  const numbers = Array.from({ length: 100_000 }, (_, at) => at / 3)
  for (const kept = []; ;) kept.push(numbers.slice())
})
export const fillsBuffers = faulty(() => {
  for (const kept = []; ;) kept.push(Buffer.alloc(1024 * 1024, 1))
})

/** These succeed, and misbehave afterwards. */
const later = (misbehave: (tx: Tx) => unknown) =>
  procedure({ tables }, (tx) => void setTimeout(() => void misbehave(tx), 50))
let lateCode: unknown
export const leaksTx = later((tx) => add(tx, 1_000).catch(({ code }) => (lateCode = code)))
export const codeOfLeakedTx = procedure({ tables }, () => lateCode)
export const throwsLater = later(() => {
  throw new Error('late exception')
})
export const rejectsLater = later(() => Promise.reject(new Error('late rejection')))
export const exitsLater = later(() => process.exit(1))
export const loopsLater = later(spin)
