import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { describe, test } from 'node:test'
import { describeObjectStore, named } from '../../test/support/conformance/object-store-suite.ts'
import { createSimClock } from '../world/clock.ts'
import { createScheduler } from '../world/scheduler.ts'
import { createSimObjectStore, type SimStoreFault } from './object-store.ts'

describeObjectStore('simulated store', async () => {
  const bucket = createSimObjectStore()
  return { store: bucket.connect(), other: bucket.connect(), dispose: async () => {} }
})

const once = (fault: SimStoreFault) => {
  let isDue = true
  return (): SimStoreFault | null => {
    if (!isDue) return null
    isDue = false
    return fault
  }
}
const IF_ABSENT = { kind: 'ifAbsent' } as const

describe('faults of the simulated store', () => {
  test('a failed call has no effect, but a call whose reply is lost does', async () => {
    const bucket = createSimObjectStore({ faults: once({ kind: 'error', error: 'accessDenied' }) })
    const store = bucket.connect()
    await assert.rejects(store.put('a', Buffer.from('a')), named('accessDenied'))
    assert.deepEqual(bucket.names(), [])
    bucket.setFaults(once({ kind: 'loseAnswer' }))
    await assert.rejects(store.put('a', Buffer.from('a'), IF_ABSENT), named('outcomeUnknown'))
    assert.deepEqual(bucket.names(), ['a'])
    bucket.setFaults(once({ kind: 'loseAnswer' }))
    await assert.rejects(store.delete(['a']), named('networkTimeout'))
    assert.deepEqual(bucket.names(), [])
    assert.equal(bucket.calls, 3)
  })

  test('the capability probe detects a store that ignores write conditions', async () => {
    const bucket = createSimObjectStore({ faults: () => ({ kind: 'ignoreCondition' }) })
    const abilities = await bucket.connect().probe()
    assert.deepEqual(
      [abilities.createsOnce, abilities.comparesVersions, abilities.readsBack],
      [false, false, true],
    )
    assert.deepEqual(bucket.names(), [])
  })

  test('readers see corrupted and lost objects', async () => {
    const bucket = createSimObjectStore()
    const store = bucket.connect()
    await store.put('a', Buffer.from([0, 0]))
    bucket.flipBit('a', 1, 3)
    assert.deepEqual([...(await store.get('a'))], [0, 8])
    bucket.lose('a')
    await assert.rejects(store.get('a'), named('objectMissing'))
  })

  test('latency, delays and stalls use the simulated clock', async () => {
    const scheduler = createScheduler()
    const clock = createSimClock(scheduler)
    const bucket = createSimObjectStore({ clock, latencyMs: () => 5 })
    const store = bucket.connect()
    const answers: string[] = []
    const hear = (what: string, promise: Promise<unknown>): void =>
      void promise.then(() => answers.push(`${what}@${scheduler.nowMs}`))
    hear('put', store.put('a', Buffer.from('a')))
    bucket.setFaults(once({ kind: 'delay', delayMs: 100 }))
    hear('delayed', store.get('a'))
    bucket.setFaults(once({ kind: 'stall' }))
    hear('stalled', store.get('a'))
    await scheduler.run({ untilMs: 1_000 })
    assert.deepEqual(answers, ['put@5', 'delayed@105'])
    bucket.releaseStalls()
    await scheduler.run({ untilMs: 2_000 })
    assert.deepEqual(answers, ['put@5', 'delayed@105', 'stalled@1005'])
  })

  test('names that would conflict in a file system fail an assertion', async () => {
    const store = createSimObjectStore().connect()
    await store.put('a/b', Buffer.from('x'))
    await assert.rejects(store.put('a', Buffer.from('x')), { name: 'AssertionError' })
    await assert.rejects(store.put('a/b/c', Buffer.from('x')), { name: 'AssertionError' })
  })
})
