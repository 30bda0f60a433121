import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StateHash } from '../../base/hash64.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { META_PARTITION, META_PREFIX } from '../../base/machine.ts'
import { StateMemory } from './state-memory.ts'
import { StoredHash } from './stored-hash.ts'

const FRESH = {
  position: { term: makeTerm(0), index: makeLogIndex(0) },
  commandsAhead: 0,
  timeMs: 0,
  machineVersion: 1,
  epochs: { data: 1, meta: 1 },
  membership: new Uint8Array(),
  scope: '',
}

function digestOf(value: string | null): string {
  const hash = new StateHash()
  if (value !== null) hash.add(7, 'a', value)
  return hash.digest()
}

test('a write that supplies its old value needs no lookup and updates the hash', () => {
  const memory = new StateMemory({ applied: FRESH, hash: new StoredHash() }, 0)
  const replace = (value: string | null, before?: string | null) => [
    { partition: 7, key: 'a', value, before },
  ]
  assert.deepEqual(memory.unknownOldValues(replace('1'), false, null), ['a'])
  let before: string | null = null
  for (const value of ['1', '2', null, '3']) {
    assert.deepEqual(memory.unknownOldValues(replace(value, before), false, null), [])
    memory.write(replace(value, before), false, null)
    // After the flush, only the engine has the value.
    memory.endBatch(memory.beginBatch(FRESH))
    assert.equal(memory.digest(), digestOf(value))
    before = value
  }
  memory.write(replace('4', '3'), false, null)
  assert.throws(() => memory.write(replace('5', '3'), false, null), /differs from the stored value/)
})

test('if a record is rewritten within a batch, the state hash and the cache get its last value', () => {
  const memory = new StateMemory({ applied: FRESH, hash: new StoredHash() }, 1024 * 1024)
  let before: string | null = null
  const write = (...values: (string | null)[]): void => {
    for (const value of values) {
      memory.write([{ partition: 7, key: 'a', value, before }], false, null)
      before = value
    }
  }
  write('1', '2', null, '3')
  assert.equal(memory.digest(), digestOf('3'))
  write('4', null)
  assert.equal(memory.hashes(7, 8), '\0'.repeat(8))
  write('5', '6')
  const batch = memory.beginBatch(FRESH)
  write('7', '8')
  memory.endBatch(batch)
  memory.endBatch(memory.beginBatch(FRESH))
  assert.equal(memory.get('a'), '8')
  assert.equal(memory.digest(), digestOf('8'))
  write('9', '10')
  memory.write([], true, null)
  assert.equal(memory.digest(), digestOf(null))
})

test('the largest write sums the steps of one entry, but not several entries', () => {
  const memory = new StateMemory({ applied: FRESH, hash: new StoredHash() }, 10_000)
  const write = (key: string): void =>
    memory.write([{ key, value: 'x'.repeat(1_000), partition: 0 }], true, null)
  write('a')
  const one = memory.takeLargestWriteBytes()
  assert.ok(one > 1_000)
  write('b')
  memory.finishEntry()
  write('c')
  assert.equal(memory.takeLargestWriteBytes(), 2 * one)
  assert.equal(memory.takeLargestWriteBytes(), 0)
})

test('deleted metadata leaves nothing in the cache', () => {
  const memory = new StateMemory({ applied: FRESH, hash: new StoredHash() }, 1024 * 1024)
  const record = { partition: META_PARTITION, key: `${META_PREFIX}batch` }
  for (const write of [
    { ...record, before: null, value: 'rows' },
    { ...record, before: 'rows', value: null },
  ]) {
    memory.write([write], false, null)
    memory.endBatch(memory.beginBatch(FRESH))
    assert.equal(memory.get(record.key), write.value ?? undefined)
  }
})
