import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { hashOf } from './location-index.ts'
import { type Layer, Overlay } from './overlay.ts'
import { RecordTable } from './record-table.ts'

const SEED = 20260102
const KEYS = ['\x00m1', '\x00m2', 'a', 'aa', 'ab', 'b', 'ba', 'c', 'd']

type Act =
  | { readonly kind: 'set'; readonly key: string; readonly value: string | null }
  | { readonly kind: 'clear' | 'begin' | 'end' }

const act: fc.Arbitrary<Act> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('set' as const),
      key: fc.constantFrom(...KEYS),
      value: fc.option(fc.string({ maxLength: 2 })),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('clear' as const) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('begin' as const, 'end' as const) }) },
)

/** Models the engine under the overlay. Flushed writes arrive when the flush ends, and a clear hides the data. */
class World {
  readonly overlay = new Overlay()
  readonly truth = new Map<string, string>()
  engine = new Map<string, string>()
  flushing: Pick<Layer, 'data' | 'meta'> | null = null
  wasCleared = false

  do(act: Act): void {
    if (act.kind === 'set') {
      this.overlay.set(act.key, act.value)
      if (act.value === null) this.truth.delete(act.key)
      else this.truth.set(act.key, act.value)
    } else if (act.kind === 'clear') {
      this.overlay.clearData()
      this.wasCleared = true
      for (const key of KEYS) if (!key.startsWith('\x00')) this.truth.delete(key)
      // From here on, engine reads use the new epoch.
      this.engine = new Map([...this.engine].filter(([key]) => key.startsWith('\x00')))
    } else if (act.kind === 'begin' && this.flushing === null) {
      const layer = this.overlay.beginFlush()
      this.flushing = { data: layer.data, meta: layer.meta }
      this.wasCleared = false
    } else if (act.kind === 'end' && this.flushing !== null) {
      this.flushing.meta.forEach((key, value) => this.store(key, value))
      if (!this.wasCleared) this.flushing.data.forEach((key, value) => this.store(key, value))
      this.flushing = null
      this.overlay.endFlush()
    }
  }

  store(key: string, value: string | null): void {
    if (value === null) this.engine.delete(key)
    else this.engine.set(key, value)
  }

  get(key: string): string | null {
    const known = this.overlay.get(key)
    return known !== undefined ? known : (this.engine.get(key) ?? null)
  }

  range(from: string, to: string, limit: number, engineLimit: number) {
    const range = { from, to, limit }
    const below = [...this.engine]
      .filter(([key]) => key >= from && key < to)
      .sort(([a], [b]) => (a < b ? -1 : 1))
    const found = below.slice(0, engineLimit).map(([key, value]) => ({ key, value }))
    return this.overlay.merge(range, found, found.length < engineLimit)
  }

  expected(from: string, to: string, limit: number) {
    const keys = [...this.truth.keys()].filter((key) => key >= from && key < to).sort()
    return keys.slice(0, limit).map((key) => ({ key, value: this.truth.get(key) as string }))
  }
}

test('the overlay and the engine read like one map, across flushes and clears', () => {
  fc.assert(
    fc.property(
      fc.array(act, { maxLength: 60 }),
      fc.integer({ min: 1, max: 5 }),
      fc.integer({ min: 1, max: 8 }),
      (acts, limit, slack) => {
        const world = new World()
        for (const one of acts) {
          world.do(one)
          for (const key of KEYS) assert.equal(world.get(key), world.truth.get(key) ?? null, key)
          for (const [from, to] of [
            ['a', 'b'],
            ['a', 'z'],
            ['\x00m', '\x00n'],
          ] as const) {
            const found = world.range(from, to, limit, limit + slack)
            // Undefined means that unflushed deletions removed too many of the records read from the engine. A read with a higher
            // limit must succeed.
            if (found !== undefined) assert.deepEqual(found, world.expected(from, to, limit))
            const enough = limit + world.overlay.deletionsIn(from, to)
            assert.deepEqual(world.range(from, to, limit, enough), world.expected(from, to, limit))
          }
        }
      },
    ),
    { seed: SEED, numRuns: 400 },
  )
})

test('a clear does not modify the batch that is being flushed', () => {
  const overlay = new Overlay()
  overlay.set('a', '1')
  overlay.set('\x00m', '2')
  const layer = overlay.beginFlush()
  overlay.clearData()
  assert.equal(layer.data.size, 1)
  assert.equal(layer.data.get('a', hashOf('a')), '1')
  assert.equal(overlay.get('a'), undefined)
  assert.equal(overlay.get('\x00m'), '2')
  overlay.endFlush()
  assert.equal(overlay.get('\x00m'), undefined)
})

test('tracks the number and size of its records', () => {
  const overlay = new Overlay()
  overlay.set('a', 'x'.repeat(100))
  overlay.set('\x00m', null)
  assert.equal(overlay.activeRecords, 2)
  assert(overlay.activeBytes >= 104)
  overlay.beginFlush()
  assert.equal(overlay.activeRecords, 0)
  assert.equal(overlay.activeBytes, 0)
  assert.equal(overlay.isFlushing, true)
})

test('a range read visits as many records in a large overlay as in a small one', (t) => {
  const valueAt = t.mock.method(RecordTable.prototype, 'valueAt')
  const visits = [100, 4_000].map((size) => {
    const overlay = new Overlay()
    for (let at = 0; at < size; at++) {
      if (at === size / 2) overlay.beginFlush()
      overlay.set(`k${at % (size / 2)}`, `v${at}`)
    }
    valueAt.mock.resetCalls()
    assert.equal(overlay.merge({ from: 'k', to: 'l', limit: 10 }, [], true)?.length, 10)
    return valueAt.mock.callCount()
  })
  assert.equal(visits[1], visits[0])
})
