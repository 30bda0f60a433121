import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { HoldfastError } from '../api/holdfast-error.ts'
import { createPolicy } from './handle-policy.ts'
import { CallRouter } from './handle-transport.ts'

/** Its timers fire only when the test runs them. */
function setUp(readsDirectly = false) {
  const sent: (PromiseWithResolvers<unknown> & { operation: string })[] = []
  const timers: (() => void)[] = []
  const clock = {
    setTimer(_: number, run: () => void) {
      timers.push(run)
      return { cancel() {} }
    },
  }
  const call = (operation: string): Promise<unknown> => {
    const reply = Promise.withResolvers()
    sent.push({ operation, ...reply })
    return reply.promise
  }
  const node = { env: { clock }, call, direct: { accepts: () => readsDirectly, batchReads: 8 } } as never
  const batches: { call(...call: unknown[]): Promise<unknown> } = new CallRouter(node, createPolicy({}))
  const countTwice = () => Promise.all([batches.call('count', 'a', {}), batches.call('count', 'b', {})])
  return { batches, timers, sent, countTwice }
}

test('a read waits for the latest read in flight, but for no commit', async () => {
  const { batches, sent, countTwice } = setUp()
  void batches.call('transact', [], [], [], {})
  void batches.call('count', 'a', {})
  await nextTurn()
  void countTwice()
  await nextTurn()
  assert.deepEqual(
    sent.map(({ operation }) => operation),
    ['rowCommits', 'count'],
  )
  sent[1]?.resolve(1)
  await nextTurn()
  assert.equal(sent[2]?.operation, 'readBatch')
})

test('a long scan delays only the next read', async () => {
  const { batches, timers, sent } = setUp()
  void batches.call('count', 'scanned', {})
  await nextTurn()
  for (let at = 1; at <= 3; at++) {
    const read = batches.call('count', 'a', {})
    await nextTurn()
    if (at === 1) timers.pop()?.()
    await nextTurn()
    assert.equal(sent.length, at + 1)
    sent[at]?.resolve(at)
    assert.equal(await read, at)
  }
  assert.deepEqual(timers, [])
})

test('the reads of a batch that is too large for the free memory are sent alone', async () => {
  const { sent, countTwice } = setUp()
  const counts = countTwice().catch((error: unknown) => error)
  await nextTurn()
  sent.pop()?.reject(new HoldfastError({ code: 'memoryExhausted', message: 'the request is too large' }))
  await nextTurn()
  for (const [at, { resolve }] of sent.entries()) resolve(at)
  assert.deepEqual(await counts, [0, 1])
})

test('after the node has refused a batch, the next such reads are sent alone at once', async () => {
  const { sent, countTwice } = setUp()
  const counts = countTwice()
  await nextTurn()
  sent.pop()?.reject(new HoldfastError({ code: 'parameterInvalid', message: 'not in a batch' }))
  await nextTurn()
  for (const { resolve } of sent.splice(0)) resolve(0)
  await counts
  void countTwice()
  await nextTurn()
  assert.deepEqual(
    sent.map(({ operation }) => operation),
    ['count', 'count'],
  )
})

test('direct reads leave in small batches before their tick ends, and others in full ones', () => {
  for (const readsDirectly of [true, false]) {
    const { batches, sent } = setUp(readsDirectly)
    for (let read = 0; read < 32; read++) void batches.call('count', 'a', {})
    assert.equal(sent.length, readsDirectly ? 4 : 1)
  }
})

test('an aggregate joins a batch only to go straight to the views', async () => {
  for (const readsDirectly of [true, false]) {
    const { batches, sent } = setUp(readsDirectly)
    for (const table of ['a', 'b']) void batches.call('aggregate', table, {})
    await nextTurn()
    assert.deepEqual(
      sent.map(({ operation }) => operation),
      readsDirectly ? ['readBatch'] : ['aggregate', 'aggregate'],
    )
  }
})

test('a read does not see a later write of its handle, even if its direct batch is answered after that write', async () => {
  const { batches, sent } = setUp(true)
  const counted = batches.call('count', 'a', {})
  await nextTurn()
  void batches.call('change', ['Delete', 'a', [1]])
  await nextTurn()
  assert.deepEqual(
    sent.map(({ operation }) => operation),
    ['readBatch', 'count', 'rowCommits'],
  )
  sent[0]?.resolve([0])
  await nextTurn()
  sent[1]?.resolve(1)
  assert.equal(await counted, 1)
})
