import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextIteration } from 'node:timers/promises'
import { storageError } from '../../base/errors/errors.ts'
import type { CollectionCalls } from '../../server/vector/service/collection-calls.ts'
import { CollectionCaller } from './collection-caller.ts'
import type { OperationContext } from './context.ts'
import { createRequestWindow } from './request-window.ts'

let execute: () => Promise<unknown>
const caller = new CollectionCaller(
  { run: () => execute() } as unknown as CollectionCalls,
  { database: 'default', requestId: null } as OperationContext,
  createRequestWindow(),
  ['Search', 'Query', 'Delete'],
)
const call = (method: string, name: string): Promise<unknown> => caller.run(method, name, execute)

test('a burst of requests is limited by the request window, and failed requests free their slots', async () => {
  let [running, peak] = [0, 0]
  execute = async () => {
    peak = Math.max(peak, ++running)
    await nextIteration()
    running -= 1
    throw new Error('refused')
  }
  await Promise.all(Array.from({ length: 2_000 }, () => assert.rejects(call('Search', 'c'), /refused/)))
  assert.ok(peak > 1 && peak <= 1_024, `${peak} concurrent requests`)
})

test('a read is retried a limited number of times while a collection loads; an unknown outcome is not retried', async () => {
  const failAtFirst = (times: number, name: 'groupUnavailable' | 'outcomeUnknown'): void => {
    let attempts = 0
    execute = async () => (++attempts > times ? 'rows' : Promise.reject(storageError(name, {})))
  }
  failAtFirst(3, 'groupUnavailable')
  assert.equal(await call('Search', 'c'), 'rows')
  failAtFirst(Number.POSITIVE_INFINITY, 'groupUnavailable')
  await assert.rejects(call('Query', 'c'), { name: 'groupUnavailable' })
  failAtFirst(1, 'outcomeUnknown')
  await assert.rejects(call('Delete', 'c'), { name: 'outcomeUnknown' })
})
