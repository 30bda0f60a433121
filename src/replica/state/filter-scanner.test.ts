/** A store's filters never hide a record, however it arrives. sim/mutants/filters.ts has a mutant for each way. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { createMemoryEngineStore, type EngineCall } from '../../../sim/disk/memory-engine.ts'
import { INITIAL_APPLIED, STORE_LIMITS } from '../../../test/support/replica-helpers.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import { EngineFault } from '../../env/engine.ts'
import { makeEngineKeys } from './engine-records.ts'
import type { Filtering, ScanOutcome } from './filter-scanner.ts'
import { StateStore } from './state-store.ts'
import { StoredHash } from './stored-hash.ts'

const SCAN = { missesBeforeScan: 2, pageRecords: 4, pauseMs: { min: 1, max: 1_000 } }
/** The last one is as close to the end of its prefix as a key may be. */
const STORED = [...Array.from({ length: 11 }, (_, at) => `s${50 + at}`), 's\xfe\xff']
/** It sorts before all stored keys, so a scan that has read one page never finds it. */
const EARLY = 's1'
const PAGE_MS = 10

/** A store whose engine already has `keys`. The prefix 's' is scanned, and 'p' is probed. Only `nextPage` ends a pause. */
async function open({
  keys = STORED,
  value = 'v',
  count = STORED.length,
  replayIndex = 0,
  runningScans = { count: 0 },
} = {}) {
  const faults = new Map<EngineCall, EngineFault>()
  const engine = await createMemoryEngineStore({ faultFor: (call) => faults.get(call) ?? null }).open('e')
  const engineKeys = makeEngineKeys(INITIAL_APPLIED.epochs)
  await engine.write(keys.map((key) => ({ kind: 'put', key: engineKeys.of(key), value })))
  const timers = new Set<() => void>()
  const pausesMs: number[] = []
  const clock: Clock = {
    wallMs: () => 0,
    monotonicMs: () => seen.pages * PAGE_MS,
    endOfTurn: () => assert.fail(),
    setTimer: (delayMs, run) => {
      pausesMs.push(delayMs)
      timers.add(run)
      return { cancel: () => void timers.delete(run) }
    },
  }
  const seen = { scans: [] as ScanOutcome[], errors: [] as unknown[], pages: 0, leases: 0 }
  const filtering: Filtering = {
    keys: {
      prefixOf: (key) => key.slice(0, 1),
      counterOf: (prefix) => (prefix === 's' ? { key: 'count', decode: () => count } : null),
    },
    clock,
    replayIndex,
    runningScans,
    openLease: () => {
      seen.pages += 1
      seen.leases += 1
      return { guard: (reader) => reader, release: () => void seen.leases-- }
    },
    onScanError: (error) => seen.errors.push(error),
    observer: { onAbsent: () => {}, onScanBegin: () => {}, onScanEnd: (outcome) => seen.scans.push(outcome) },
  }
  const found = { applied: INITIAL_APPLIED, hash: new StoredHash() }
  const callbacks = { onFlushed: () => {}, onFailure: () => {} }
  const store = new StateStore(engine, found, { ...STORE_LIMITS, filterScan: SCAN }, callbacks, filtering)
  const nextPage = async (): Promise<void> => {
    for (const run of timers) if (timers.delete(run)) run()
    await setImmediate()
  }
  /** Reads the first page. */
  const beginScan = async (misses = SCAN.missesBeforeScan): Promise<void> => {
    for (let at = 0; at < misses; at++) await store.fetch([`s-miss${at}`], [])
    await setImmediate()
  }
  const finishScan = async (): Promise<void> => {
    while (timers.size > 0) await nextPage()
  }
  const scan = (misses?: number): Promise<void> => beginScan(misses).then(finishScan)
  return { store, engine, faults, timers, pausesMs, seen, nextPage, beginScan, finishScan, scan }
}

const nextPosition = (store: StateStore) => ({
  term: makeTerm(1),
  index: makeLogIndex(store.applied.position.index + 1),
})

async function write(store: StateStore, keys: string[], value: string | null, clearsData = false) {
  const writes = keys.map((key) => ({ partition: 0, key, value }))
  const unknown = store.unknownOldValues(writes, clearsData, null)
  store.write(writes, clearsData, unknown.length === 0 ? null : await store.fetch(unknown, []), 0)
  store.finishEntry(nextPosition(store), 0, 1, INITIAL_APPLIED.membership)
}

/** Returns the function that installs the snapshot. */
async function stage(store: StateStore, keys: string[]): Promise<() => Promise<void>> {
  const epoch = store.allocateEpoch()
  await store.staging.put(
    epoch,
    keys.map((key) => ({ key, value: 'v' })),
  )
  const applied = { ...INITIAL_APPLIED, position: nextPosition(store), epochs: { data: epoch, meta: epoch } }
  return () => store.install(applied, new StoredHash())
}

/** Asserts that none of `keys` is reported absent, and whether the filter of their prefix answers at all. */
async function assertFilter(store: StateStore, keys: readonly string[], state: 'answers' | 'silent') {
  await store.flushAll()
  store.evictValues('all')
  assert.deepEqual(
    keys.filter((key) => store.get(key) === null),
    [],
  )
  assert.equal(store.get(`${keys[0]?.charAt(0)}-absent`), state === 'answers' ? null : undefined)
}

test('a scan finds the keys that the engine had when the store opened, and caches none of them', async () => {
  const { store, seen, beginScan, finishScan } = await open()
  await beginScan()
  await assertFilter(store, STORED, 'silent')
  await finishScan()
  assert.deepEqual(new Set(STORED.map((key) => store.get(key))), new Set([undefined]))
  await assertFilter(store, STORED, 'answers')
  assert.deepEqual(seen, { scans: ['complete'], errors: [], pages: 4, leases: 0 })
})

test('a scan continues after a page that ends at its size limit', async () => {
  const { store, scan } = await open({ value: 'v'.repeat(300_000) })
  await scan()
  await assertFilter(store, STORED, 'answers')
})

test('a scan pauses longer while another store of the node scans', async () => {
  const runningScans = { count: 0 }
  const [first, second] = [await open({ runningScans }), await open({ runningScans })]
  await first.beginScan()
  await second.beginScan()
  await first.nextPage()
  await second.finishScan()
  await first.finishScan()
  assert.deepEqual(first.pausesMs, [2 * PAGE_MS, 4 * PAGE_MS, 2 * PAGE_MS])
})

test('only lookups of absent keys start a scan', async () => {
  const { store, seen, scan } = await open()
  await store.fetch(STORED, [])
  await scan(SCAN.missesBeforeScan - 1)
  assert.equal(seen.pages, 0)
})

test('no scan starts until the store has replayed its log', async () => {
  const { store, seen, scan } = await open({ replayIndex: 1 })
  await scan(100)
  assert.equal(seen.pages, 0)
  await write(store, [EARLY], 'v')
  await scan()
  await assertFilter(store, STORED, 'answers')
})

test('a filter has a key that was unflushed when its scan began', async () => {
  const { store, beginScan, finishScan } = await open()
  await write(store, [EARLY], 'v')
  await beginScan()
  await store.flushAll()
  await finishScan()
  await assertFilter(store, [EARLY], 'answers')
})

test('a filter has a key that is written behind its scan', async () => {
  const { store, beginScan, finishScan } = await open()
  await beginScan()
  await write(store, [EARLY], 'v')
  await store.flushAll()
  await finishScan()
  await assertFilter(store, [EARLY], 'answers')
})

test('a filter has a key that is deleted ahead of its scan and created again behind it', async () => {
  const { store, nextPage, beginScan, finishScan } = await open()
  await beginScan()
  await write(store, ['s55'], null)
  await store.flushAll()
  await nextPage()
  await write(store, ['s55'], 'again')
  await finishScan()
  await assertFilter(store, STORED, 'answers')
})

test('a filter has the keys that are written after its scan, and they need no fetch', async () => {
  const { store, scan } = await open()
  await scan()
  assert.deepEqual(store.unknownOldValues([{ partition: 0, key: EARLY, value: 'v' }], false, null), [])
  await write(store, [EARLY], 'v')
  await assertFilter(store, [EARLY], 'answers')
})

test('a filter has a key whose write states that it is new', async () => {
  const { store, scan } = await open()
  await scan()
  store.write([{ partition: 0, key: EARLY, value: 'v', before: null }], false, null, 0)
  store.finishEntry(nextPosition(store), 0, 1, INITIAL_APPLIED.membership)
  await assertFilter(store, [EARLY], 'answers')
})

test('a command may write more new keys than its filter can hold', async () => {
  const { store, scan } = await open()
  await scan()
  const keys = Array.from({ length: 10_000 }, (_, at) => `s-new${at}`)
  await write(store, keys, 'v')
  await assertFilter(store, keys, 'silent')
})

for (const when of ['during', 'after'])
  test(`a filter has a key that is written with a clear ${when} its scan`, async () => {
    const { store, seen, beginScan, finishScan, scan } = await open()
    await (when === 'during' ? beginScan() : scan())
    await write(store, [EARLY], 'v', true)
    await finishScan()
    await assertFilter(store, [EARLY], 'silent')
    await scan(3)
    await assertFilter(store, [EARLY], 'answers')
    assert.deepEqual(seen.scans, [when === 'during' ? 'cancelled' : 'complete', 'complete'])
    assert.equal(store.get('s50'), null)
  })

for (const when of ['during', 'after'])
  test(`a filter has the keys of a snapshot that is installed ${when} its scan`, async () => {
    const { store, beginScan, finishScan, scan } = await open()
    const install = await stage(store, [EARLY])
    await (when === 'during' ? beginScan() : scan())
    await install()
    await finishScan()
    await assertFilter(store, [EARLY], 'silent')
    await scan(3)
    await assertFilter(store, [EARLY], 'answers')
  })

for (const source of ['write', 'snapshot'])
  test(`a key that was reported absent has an old value after a ${source}`, async () => {
    const { store, scan } = await open()
    await scan()
    assert.equal(store.get(EARLY), null)
    await (source === 'write' ? write(store, [EARLY], 'v') : (await stage(store, [EARLY]))())
    await store.flushAll()
    store.evictValues('all')
    assert.deepEqual(store.unknownOldValues([{ partition: 0, key: EARLY, value: 'w' }], false, null), [EARLY])
  })

test('a key that was reported absent can be written with others after its filter is discarded', async () => {
  const { store, scan } = await open()
  await scan()
  await store.fetch(['p0'], [])
  assert.equal(store.get(EARLY), null)
  store.limit({ ...STORE_LIMITS, cacheBytes: 16 * 1_024 })
  assert.deepEqual([store.get('s-absent'), store.memoryBytes > 0], [undefined, true])
  await write(store, [EARLY, 'p1'], 'v')
  await assertFilter(store, ['p1'], 'answers')
})

test('a scan does not mistake the deletions of an unfinished install for its end', async () => {
  const { store, engine, seen, beginScan, finishScan } = await open()
  const install = await stage(store, [EARLY])
  await beginScan()
  const persisted = Promise.withResolvers<void>()
  engine.persist = () => persisted.promise
  const installed = install()
  await setImmediate()
  await finishScan()
  await assertFilter(store, STORED, 'silent')
  assert.deepEqual(seen.scans, ['cancelled'])
  persisted.resolve()
  await installed
})

for (const kind of ['io', 'corruption'] as const)
  test(`a scan that meets a read error (${kind}) leaves no filter, and is repeated much later`, async () => {
    const { store, faults, seen, beginScan, finishScan, scan } = await open()
    const fault = new EngineFault(kind, 'e', 'injected')
    await beginScan()
    faults.set('range', fault)
    await finishScan()
    faults.clear()
    await assertFilter(store, STORED, 'silent')
    await scan(2_000)
    assert.deepEqual(
      [seen, store.failure],
      [{ scans: ['failed'], errors: [fault], pages: 2, leases: 0 }, null],
    )
    await scan(100)
    await assertFilter(store, STORED, 'answers')
  })

test('a filter is built again after many deletions', async () => {
  const keys = Array.from({ length: 400 }, (_, at) => `s${at}`)
  const { store, seen, scan } = await open({ keys })
  await scan()
  await write(store, keys.slice(100), null)
  await assertFilter(store, keys.slice(0, 100), 'silent')
  await scan(30)
  await assertFilter(store, keys.slice(0, 100), 'answers')
  assert.deepEqual([seen.scans, store.get('s399')], [['complete', 'complete'], null])
})

test('no scan reads keys that are too many for the budget', async () => {
  const { store, seen, scan } = await open({ count: STORE_LIMITS.cacheBytes / 32 })
  await scan()
  await assertFilter(store, STORED, 'silent')
  assert.deepEqual([seen.scans, seen.pages], [['tooManyKeys'], 0])
})

test('a scan ends early among large values', async () => {
  const { store, seen, scan } = await open({ value: 'v'.repeat(3_000_000) })
  await scan()
  await assertFilter(store, STORED, 'silent')
  assert.deepEqual([seen.scans, seen.pages], [['valuesTooLarge'], 3])
})

test('stopping the store ends its scan', async () => {
  const { store, timers, seen, beginScan } = await open()
  await beginScan()
  await store.stop()
  await setImmediate()
  assert.deepEqual([timers.size, seen.scans, seen.pages], [0, ['cancelled'], 1])
})

for (const source of ['later write', 'unflushed write', 'flushed write', 'snapshot'])
  test(`a probed filter does not hide a record (${source})`, async () => {
    const { store } = await open()
    const isEarlier = source.endsWith('flushed write')
    if (!isEarlier) await store.fetch(['p2'], [])
    if (source === 'snapshot') await (await stage(store, ['p1']))()
    else {
      store.write([{ partition: 0, key: 'p1', value: '1', before: null }], false, null, 0)
      store.finishEntry(nextPosition(store), 0, 1, INITIAL_APPLIED.membership)
    }
    if (source === 'flushed write') await store.flushAll()
    if (isEarlier) await store.fetch(['p2'], [])
    await assertFilter(store, ['p1'], source === 'later write' ? 'answers' : 'silent')
  })
