import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { makeColumn } from '../../../test/support/collections/arbitrary-rows.ts'
import { DataType } from '../schema.ts'
import { createKeyIndex, type KeyIndex, NO_ROW, TextIndex } from './key-index.ts'

const KEYS = 50

function checkAgainstMap(index: KeyIndex, keys: Parameters<KeyIndex['get']>[0]): void {
  const random = createSimRandom(11)
  const rows = new Map<number, number>()
  for (let row = 0; row < 2_000; row++) {
    const at = random.below(KEYS)
    if (random.chance(0.4)) {
      index.delete(keys, at)
      rows.delete(at)
    } else {
      index.set(keys, at, row)
      rows.set(at, row)
    }
    assert.equal(index.size, rows.size)
  }
  for (let at = 0; at < KEYS; at++) assert.equal(index.get(keys, at), rows.get(at) ?? NO_ROW)
}

const texts = makeColumn(
  { type: DataType.varChar, elementType: null, dimension: 0 },
  Array.from({ length: KEYS }, (_, at) => `key ${at}`),
)
const longs = makeColumn(
  { type: DataType.int64, elementType: null, dimension: 0 },
  Array.from({ length: KEYS }, (_, at) => BigInt(at) << 40n),
)

test('a key index agrees with a Map through sets and deletes', () => {
  checkAgainstMap(createKeyIndex('longs'), longs)
  checkAgainstMap(createKeyIndex('texts'), texts)
})

test('a string index spills into further maps when one is full', () =>
  checkAgainstMap(new TextIndex(7), texts))
