/** Faults of a real object store must surface as the correct error, and no call may hang. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ErrorName } from '../../../src/base/errors/error-catalogue.ts'
import { StorageError } from '../../../src/base/errors/errors.ts'
import { TcpRelay } from '../../../src/drills/tcp-relay.ts'
import type { ObjectStore } from '../../../src/env/object-store.ts'
import { GUARD_DEFAULTS, type GuardEvent } from '../../../src/env-node/object-store/endpoint-guard.ts'
import { named } from '../../support/conformance/object-store-suite.ts'
import { openForTest } from './open-for-test.ts'

export type ServiceUnderTest = {
  /** The URL of an existing bucket. */
  readonly url: string
  readonly urlOfMissingBucket: string
  /** The URL of the same bucket at another endpoint. */
  readonly urlAt: (endpoint: string) => string
  readonly processId: number
  readonly errorOfWrongSecret: ErrorName
  /** Runs `body` with invalid credentials. */
  readonly withWrongSecret: (body: () => Promise<void>) => Promise<void>
}

const DEADLINE = { attemptsMax: 3, deadlineMs: 3_000, firstPauseMs: 100 }
/** Half the default deadline, so a call that ignores `DEADLINE` or `close` fails the test. */
const HANG_TIMEOUT_MS = GUARD_DEFAULTS.deadlineMs / 2

export function describeServiceFaults(service: () => ServiceUnderTest): void {
  describeRefusals(service)
  describeOutages(service)
  describeSlowLink(service)
}

function describeSlowLink(service: () => ServiceUnderTest): void {
  test('an upload and a download that take longer than the deadline succeed', async (t) => {
    const endpoint = new URL(new URL(service().url).searchParams.get('endpoint') ?? '')
    const target = { host: endpoint.hostname, port: Number(endpoint.port) }
    const relay = await TcpRelay.start({ target, bytesPerSecond: { up: 50_000, down: 50_000 } })
    t.after(() => relay.close())
    endpoint.port = String(relay.address.port)
    const store = await openForTest(service().urlAt(endpoint.href.replace(/\/$/, '')), DEADLINE)
    t.after(() => store.close())
    const bytes = Buffer.alloc(250_000, 'slow')
    await store.put('slow/a', bytes)
    assert(bytes.equals(await store.get('slow/a')))
    await store.delete(['slow/a'])
  })
}

function describeRefusals(service: () => ServiceUnderTest): void {
  test('a wrong secret is not retried, and does not appear in the message', async () => {
    await service().withWrongSecret(async () => {
      const events: GuardEvent[] = []
      const store = await openForTest(service().url, DEADLINE, (event) => events.push(event))
      await rejectsWith(store.put('a', Buffer.from('a')), (error) => {
        assert.equal(error.name, service().errorOfWrongSecret, error.message)
        assert.doesNotMatch(
          JSON.stringify([error.message, error.context, String(error.cause)]),
          /wrongsecret/i,
        )
      })
      assert.deepEqual(
        events.filter(({ kind }) => kind === 'retry'),
        [],
      )
      await store.close()
    })
  })

  test('a missing bucket is distinguished from a missing object', async () => {
    const store = await openForTest(service().urlOfMissingBucket, DEADLINE)
    const missing = named('bucketMissing')
    await assert.rejects(store.head('a'), missing)
    await assert.rejects(store.get('a'), missing)
    await assert.rejects(store.put('a', Buffer.from('a')), missing)
    await assert.rejects(store.put('a', Buffer.from('a'), { kind: 'ifAbsent' }), missing)
    await assert.rejects(store.list(''), missing)
    await store.close()
  })
}

function describeOutages(service: () => ServiceUnderTest): void {
  test('a refused connection is retried and then reported', async () => {
    const events: GuardEvent[] = []
    const store = await openForTest(service().urlAt('http://127.0.0.1:9'), DEADLINE, (event) =>
      events.push(event),
    )
    await rejectsWith(store.get('a'), (error) => {
      assert.deepEqual([error.name, error.type], ['retriesExhausted', 'network'], error.message)
      assert.equal((error.cause as StorageError).name, 'connectionRefused')
    })
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ['retry', 'retry', 'call'],
    )
    await store.close()
  })

  test('a call to a hung server times out, and calls succeed once the server responds', async () => {
    const store = await openForTest(service().url, DEADLINE)
    await store.put('hang/before', Buffer.from('before'))
    await whileFrozen(service().processId, async () => {
      await rejectsWith(store.get('hang/before'), (error) => {
        assert.deepEqual([error.name, error.type], ['retriesExhausted', 'network'], error.message)
      })
      const condition = { kind: 'ifAbsent' } as const
      await rejectsWith(store.put('hang/new', Buffer.from('x'), condition), (error) => {
        assert.equal(error.name, 'outcomeUnknown', error.message)
      })
    })
    assert.equal((await store.get('hang/before')).toString(), 'before')
    await store.delete(['hang/before', 'hang/new'])
    await store.close()
  })

  test('a retried conditional create recognises its own earlier attempt', async () => {
    const retries: GuardEvent[] = []
    const settings = { attemptsMax: 6, deadlineMs: 20_000, firstPauseMs: 50 }
    const store = await openForTest(service().url, settings, (event) => {
      if (event.kind === 'retry') retries.push(event)
    })
    await store.head('warm')
    const created = await whileFrozen(service().processId, async () => {
      const creating = store.put('late/a', Buffer.from('mine'), { kind: 'ifAbsent' })
      creating.catch(() => undefined)
      while (retries.length === 0) await new Promise((resolve) => setTimeout(resolve, 20))
      return { creating }
    })
    const info = await created.creating
    assert.equal((await store.head('late/a'))?.version, info.version)
    const again = store.put('late/a', Buffer.from('another'), { kind: 'ifAbsent' })
    await assert.rejects(again, named('objectExists'))
    await store.delete(['late/a'])
    await store.close()
  })

  test('close immediately aborts a hung call', async () => {
    const store = await openForTest(service().url)
    await store.head('warm')
    await whileFrozen(service().processId, async () => {
      const hanging = rejectsWith(store.get('a'), (error) => assert.equal(error.name, 'cancelled'))
      setTimeout(() => void store.close(), 200)
      await hanging
    })
  })
}

async function rejectsWith(promise: Promise<unknown>, check: (error: StorageError) => void): Promise<void> {
  const hang = sleep(HANG_TIMEOUT_MS, null, { ref: false }).then(() => assert.fail('the call hangs'))
  await assert.rejects(Promise.race([promise, hang]), (error: unknown) => {
    assert(error instanceof StorageError, `not a StorageError: ${String(error)}`)
    check(error)
    return true
  })
}

async function whileFrozen<Result>(processId: number, body: () => Promise<Result>): Promise<Result> {
  process.kill(processId, 'SIGSTOP')
  try {
    while (!isStopped(processId)) await new Promise((resolve) => setTimeout(resolve, 5))
    return await body()
  } finally {
    process.kill(processId, 'SIGCONT')
  }
}

/** Whether every thread of the process has stopped. Threads stop one by one, and any running thread can still reply. */
function isStopped(processId: number): boolean {
  return readdirSync(`/proc/${processId}/task`).every((thread) =>
    /^State:\s+T/m.test(readFileSync(`/proc/${processId}/task/${thread}/status`, 'utf8')),
  )
}

/** Opens two clients on a prefix that is unique to the test. */
export async function openPair(url: string): Promise<{
  readonly store: ObjectStore
  readonly other: ObjectStore
  readonly dispose: () => Promise<void>
}> {
  const [store, other] = await Promise.all([openForTest(url), openForTest(url)])
  return {
    store,
    other,
    dispose: async () => {
      await store.close()
      const left = await other.list('')
      await other.delete(left.map(({ name }) => name))
      await other.close()
    },
  }
}
