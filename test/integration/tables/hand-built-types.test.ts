/** Test doubles that were written against an earlier release still compile. The type check is the main assertion. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type {
  Collection,
  Migration,
  MigrationStep,
  Transaction,
  TransactionCollection,
  TypedCollection,
} from '../../../src/index.ts'

type Methods07 = 'name' | 'get' | 'getBy' | 'query' | 'count' | 'insert' | 'upsert' | 'update' | 'delete'
type Fits<Double, Type> = [Double] extends [Type] ? true : false
true satisfies Fits<Pick<Collection, Methods07>, TransactionCollection<Collection>>
true satisfies Fits<Pick<Collection, Methods07 | 'aggregate'>, TransactionCollection<Collection>>
type Typed = TypedCollection<{ schema: { n: 'integer' } }>
true satisfies Fits<Omit<Collection, 'first'>, Collection>
true satisfies Fits<Omit<Typed, 'first'>, Typed>
// A caller still uses the added method without a check.
true satisfies Fits<TransactionCollection<Collection>['aggregate'], Collection['aggregate']>
true satisfies Fits<ReturnType<Transaction['collection']>, Record<'aggregate', unknown>>

test('a step runs with a hand-built MigrationStep of 0.7 or 0.8', async () => {
  const calls: unknown[] = []
  const step07: MigrationStep = {
    signal: new AbortController().signal,
    backfill: async (table) => void calls.push(table),
  }
  const step08: MigrationStep = { ...step07, once: async (name, run) => void calls.push(name, await run()) }
  const first: Migration = { name: 'first', run: ({ backfill }) => backfill('users', () => null) }
  const second: Migration = { name: 'second', run: ({ once }) => once('seed', () => 1) }
  await first.run(step07)
  await second.run(step08)
  // @ts-expect-error The added members keep their parameter types.
  await step08.once(2, () => 3)
  assert.deepEqual(calls, ['users', 'seed', 1, 2, 3])
})
