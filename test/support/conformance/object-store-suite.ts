/**
 * The conformance suite for `ObjectStore`. Call it in a test file with a factory that returns an empty store: a
 * directory, a bucket, or a private prefix in a bucket.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { describe, test } from 'node:test'
import type { ErrorName } from '../../../src/base/errors/error-catalogue.ts'
import { StorageError } from '../../../src/base/errors/errors.ts'
import { type ObjectInfo, type ObjectStore, PROBE_PREFIX } from '../../../src/env/object-store.ts'

export type ObjectStoreUnderTest = {
  readonly store: ObjectStore
  /** Another client of the same objects. */
  readonly other: ObjectStore
  readonly dispose: () => Promise<void>
}

const RACERS = 20
const LARGE_BYTES = 19 * 1024 * 1024 + 17

type Check = (title: string, run: (store: ObjectStore, other: ObjectStore) => Promise<void>) => void

export function describeObjectStore(name: string, make: () => Promise<ObjectStoreUnderTest>): void {
  const check: Check = (title, run) => {
    test(title, async () => {
      const { store, other, dispose } = await make()
      try {
        await run(store, other)
      } finally {
        await dispose()
      }
    })
  }
  describe(`${name}: objects`, () => describeObjects(check))
  describe(`${name}: large objects`, () => describeLargeObjects(check))
  describe(`${name}: conditions`, () => describeConditions(check))
  describe(`${name}: lists`, () => describeLists(check))
  describe(`${name}: probe, location and close`, () => describeLifecycle(check))
}

export const named = (name: ErrorName) => (error: unknown) => {
  assert(error instanceof StorageError, `not a StorageError: ${String(error)}`)
  assert.equal(error.name, name, error.message)
  return true
}

/** The tolerance for object timestamps: a service may report a time in seconds in one response and in milliseconds in another. */
const TICK_MS = 2_000

function assertSame(actual: ObjectInfo | null | undefined, expected: ObjectInfo | null): void {
  assert(actual && expected)
  assert.deepEqual({ ...actual, modifiedMs: 0 }, { ...expected, modifiedMs: 0 })
  const apartMs = Math.abs(actual.modifiedMs - expected.modifiedMs)
  assert(apartMs <= TICK_MS, `the modification times are ${apartMs} ms apart`)
}

function describeObjects(check: Check): void {
  check('every client reads the written object', async (store, other) => {
    const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte))
    const info = await store.put('folder/inner/a=1._-', bytes)
    assert.deepEqual([info.name, info.sizeBytes], ['folder/inner/a=1._-', 256])
    assert(info.version.length > 0 && Number.isFinite(info.modifiedMs))
    assert.deepEqual(await other.get('folder/inner/a=1._-'), bytes)
    assertSame(await other.head('folder/inner/a=1._-'), info)
  })
  check('an empty object can be written', async (store) => {
    assert.equal((await store.put('empty', Buffer.alloc(0))).sizeBytes, 0)
    assert.equal((await store.get('empty')).length, 0)
    assert.equal((await store.get('empty', { offset: 0, length: 5 })).length, 0)
  })
  check('a later write replaces the object and its version', async (store) => {
    const first = await store.put('a', Buffer.from('something long'))
    const second = await store.put('a', Buffer.from('short'))
    assert.notEqual(first.version, second.version)
    assert.equal((await store.get('a')).toString(), 'short')
    assertSame(await store.head('a'), second)
  })
  check('a range is clamped to the end of the object', async (store) => {
    await store.put('a', Buffer.from('0123456789'))
    const read = async (offset: number, length: number): Promise<string> =>
      (await store.get('a', { offset, length })).toString()
    assert.equal(await read(0, 10), '0123456789')
    assert.equal(await read(3, 4), '3456')
    assert.equal(await read(8, 100), '89')
    assert.equal(await read(10, 1), '')
    assert.equal(await read(900, 1), '')
    assert.equal(await read(2, 0), '')
  })
  check('a missing object is distinguished from a failure', async (store) => {
    await assert.rejects(store.get('a'), named('objectMissing'))
    await assert.rejects(store.get('a', { offset: 0, length: 1 }), named('objectMissing'))
    await assert.rejects(store.get('a', { offset: 1, length: 0 }), named('objectMissing'))
    assert.equal(await store.head('a/b'), null)
  })
  check('delete removes an object, and succeeds for a missing one', async (store) => {
    for (const name of ['a/b/c', 'a/d', 'e']) await store.put(name, Buffer.from(name))
    await store.delete(['a/b/c', 'never', 'a/never', 'e'])
    await store.delete([])
    await store.delete(['e'])
    assert.deepEqual(await names(store, ''), ['a/d'])
    await assert.rejects(store.get('e'), named('objectMissing'))
    // After the deletion, the name of the object's former folder can be used for an object.
    await store.put('a/b', Buffer.from('again'))
    assert.equal((await store.get('a/b')).toString(), 'again')
  })
  check('the caller may reuse the buffer once put has returned', async (store) => {
    const bytes = Buffer.from('kept')
    await store.put('a', bytes)
    bytes.fill(0)
    assert.equal((await store.get('a')).toString(), 'kept')
  })
  check('invalid names are rejected before any request', async (store) => {
    const bad = ['', '/a', 'a/', 'a//b', '.', '../a', 'a/..', 'a b', 'ä', 'a\0', '~incoming', 'x'.repeat(201)]
    for (const name of bad) {
      await assert.rejects(async () => store.put(name, Buffer.alloc(1)), { name: 'AssertionError' }, name)
      await assert.rejects(async () => store.get(name), { name: 'AssertionError' }, name)
      await assert.rejects(async () => store.delete([name]), { name: 'AssertionError' }, name)
    }
    assert.deepEqual(await names(store, ''), [])
  })
}

function describeLargeObjects(check: Check): void {
  check('a large object can be read whole and in ranges', async (store) => {
    const bytes = Buffer.alloc(LARGE_BYTES)
    for (let at = 0; at + 4 < bytes.length; at += 997) bytes.writeUInt32BE(at, at)
    const info = await store.put('large', bytes)
    assert.equal(info.sizeBytes, LARGE_BYTES)
    assert((await store.get('large')).equals(bytes))
    const tail = await store.get('large', { offset: LARGE_BYTES - 5_000_000, length: 6_000_000 })
    assert(tail.equals(bytes.subarray(LARGE_BYTES - 5_000_000)))
    assertSame(await store.head('large'), info)
  })
}

function describeConditions(check: Check): void {
  check('ifAbsent creates an object but never replaces one', async (store, other) => {
    await store.put('a', Buffer.from('first'), { kind: 'ifAbsent' })
    await assert.rejects(other.put('a', Buffer.from('second'), { kind: 'ifAbsent' }), named('objectExists'))
    assert.equal((await store.get('a')).toString(), 'first')
    await store.delete(['a'])
    await other.put('a', Buffer.from('third'), { kind: 'ifAbsent' })
    assert.equal((await store.get('a')).toString(), 'third')
  })
  check('ifVersion replaces only the version it names', async (store, other) => {
    const first = await store.put('a', Buffer.from('1'))
    const second = await other.put('a', Buffer.from('2'), { kind: 'ifVersion', version: first.version })
    const late = { kind: 'ifVersion', version: first.version } as const
    await assert.rejects(store.put('a', Buffer.from('3'), late), named('objectChanged'))
    assert.equal((await store.get('a')).toString(), '2')
    const [listed] = await store.list('a')
    assert.equal(listed?.version, second.version)
    await store.put('a', Buffer.from('4'), { kind: 'ifVersion', version: listed.version })
    await store.delete(['a'])
    await assert.rejects(store.put('a', Buffer.from('5'), late), named('objectChanged'))
    assert.equal(await store.head('a'), null)
  })
  check('exactly one concurrent creation succeeds, and its content is stored', async (store, other) => {
    const wins = await race((racer) =>
      (racer % 2 === 0 ? store : other).put('a/b', Buffer.from(`racer ${racer}`), { kind: 'ifAbsent' }),
    )
    assert.equal(wins.won.length, 1, `winners: ${wins.won.join(', ')}`)
    for (const error of wins.errors) named('objectExists')(error)
    assert.equal((await store.get('a/b')).toString(), `racer ${wins.won[0]}`)
  })
  check('exactly one concurrent replacement of a version succeeds', async (store, other) => {
    const { version } = await store.put('a', Buffer.from('before'))
    const wins = await race((racer) =>
      (racer % 2 === 0 ? store : other).put('a', Buffer.from(`racer ${racer}`), {
        kind: 'ifVersion',
        version,
      }),
    )
    assert.equal(wins.won.length, 1, `winners: ${wins.won.join(', ')}`)
    for (const error of wins.errors) named('objectChanged')(error)
    assert.equal((await store.get('a')).toString(), `racer ${wins.won[0]}`)
  })
}

async function race(
  run: (racer: number) => Promise<unknown>,
): Promise<{ readonly won: readonly number[]; readonly errors: readonly unknown[] }> {
  const results = await Promise.allSettled(Array.from({ length: RACERS }, (_, racer) => run(racer)))
  return {
    won: results.flatMap(({ status }, racer) => (status === 'fulfilled' ? [racer] : [])),
    errors: results.flatMap((result) => (result.status === 'rejected' ? [result.reason as unknown] : [])),
  }
}

async function names(store: ObjectStore, prefix: string): Promise<readonly string[]> {
  return (await store.list(prefix)).map(({ name }) => name)
}

function describeLists(check: Check): void {
  check('names are listed in byte order across folders', async (store) => {
    const all = ['B', 'a-b', 'a.b/c', 'a/b', 'a/b-', 'a/c/d', 'a0', 'a=', 'a_b', 'ab']
    for (const name of all.toReversed()) await store.put(name, Buffer.from(name))
    assert.deepEqual(await names(store, ''), all)
    assert.deepEqual(await names(store, 'a/'), ['a/b', 'a/b-', 'a/c/d'])
    assert.deepEqual(await names(store, 'a/b'), ['a/b', 'a/b-'])
    assert.deepEqual(await names(store, 'a/c/'), ['a/c/d'])
    assert.deepEqual(await names(store, 'nothing'), [])
    const [first] = await store.list('a/c')
    assertSame(first, await store.head('a/c/d'))
  })
  check('pagination has no gaps or duplicates, even after a deleted name', async (store) => {
    const all = Array.from(
      { length: 25 },
      (_, at) => `p/${String(at).padStart(2, '0')}${at % 3 === 0 ? '/x' : ''}`,
    )
    await Promise.all(all.map((name) => store.put(name, Buffer.from(name))))
    for (const limit of [1, 4, 25]) {
      const seen: string[] = []
      for (;;) {
        const page = await store.list('p/', { limit, after: seen.at(-1) ?? '' })
        assert(page.length <= limit)
        if (page.length === 0) break
        seen.push(...page.map(({ name }) => name))
      }
      assert.deepEqual(seen, all)
    }
    await store.delete(['p/04'])
    assert.deepEqual(
      (await store.list('p/', { after: 'p/04', limit: 2 })).map(({ name }) => name),
      ['p/05', 'p/06/x'],
    )
    assert.deepEqual(await store.list('p/', { after: 'q' }), [])
    assert.deepEqual(await store.list('p/', { limit: 0 }), [])
  })
}

function describeLifecycle(check: Check): void {
  check('the probe succeeds and leaves no objects', async (store) => {
    const { tookMs, ...abilities } = await store.probe()
    assert.deepEqual(abilities, {
      createsOnce: true,
      comparesVersions: true,
      readsRanges: true,
      readsBack: true,
    })
    assert(tookMs >= 0)
    assert.deepEqual(await names(store, PROBE_PREFIX), [])
  })
  check('the location is a URL without secrets', async (store) => {
    assert.match(store.location, /^[a-z0-9]+:\/\/[^@?]+$/)
  })
  check('a closed store rejects new requests', async (store, other) => {
    await store.put('a', Buffer.from('a'))
    await store.close()
    await assert.rejects(store.get('a'), named('cancelled'))
    await store.close()
    assert.deepEqual(await names(other, ''), ['a'])
  })
}
