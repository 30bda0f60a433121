/** Rows of a file that repeat a primary key. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { importContent as read } from '../../../../test/support/import/read-file.ts'
import { SeenKeys } from './seen-keys.ts'

const SEED = 20_260_301

test('a row that repeats a key is a bad row, unless --replace is given', async () => {
  for (const [name, content, line] of [
    ['a.csv', 'id,n\n1,1\n2,2\n1,3\n', 4],
    ['a.jsonl', '{"id":"a","n":1}\n{"id":"b","n":2}\n{"id":"a","n":3}\n', 3],
  ] as const) {
    const numbers = async (options: object) => (await read(name, content, options)).rows.map(({ n }) => n)
    await assert.rejects(numbers({}), {
      message: new RegExp(`line ${line}: an earlier row also has id = `),
      hint: /--replace/,
    })
    assert.deepEqual(await numbers({ maxBadRows: 1 }), [1, 2])
    assert.deepEqual(await numbers({ replace: true }), [1, 2, 3])
  }
})

test('a resumed import knows the keys before its position', async () => {
  await assert.rejects(read('a.csv', 'id\n1\n2\n3\n1\n', {}, 2), /line 5: an earlier row/)
  assert.deepEqual((await read('a.csv', 'id\n1\n1\n3\n', {}, 2)).rows, [{ id: 3 }])
})

test(`SeenKeys agrees with a Set (seed ${SEED})`, () => {
  const near = fc.bigInt(-3n, 3n)
  const integers = fc.oneof(
    near,
    near.map((key) => key << 32n),
    fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
  )
  const check = (keys: readonly (bigint | string)[]): void => {
    const [seen, model] = [new SeenKeys(), new Set<bigint | string>()]
    for (const key of keys) assert.equal(seen.add(key), model.size < model.add(key).size)
  }
  fc.assert(fc.property(fc.oneof(fc.array(integers), fc.array(fc.string({ maxLength: 1 }))), check), {
    seed: SEED,
  })
  const many = Array.from({ length: 10_000 }, (_, at) => BigInt((at * 7) % 6_000))
  check(many)
  check(many.map(String))
})
