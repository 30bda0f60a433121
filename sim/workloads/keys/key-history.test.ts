/** Tests the checker on fixed key histories that contain the replies of a faulty store. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KeyHistory } from './key-history.ts'
import { EXPIRED, type KeyOperation } from './key-model.ts'

const KEYS = 3

type Recorded = readonly [client: string, operation: KeyOperation, answer: string | null]

/** Checks sequential calls. A null reply means that none arrived. */
function verdictOf(...calls: readonly Recorded[]): string {
  const history = new KeyHistory(KEYS, () => 0)
  for (const [client, operation, answer] of calls) {
    const invocation = history.invoke(client, operation)
    if (answer === null) invocation.unknown()
    else invocation.answered(answer)
  }
  return history.check()
}

function set(value: string, expires = 0): KeyOperation {
  return { kind: 'set', writes: [[0, value]], ifAbsent: false, expires, returnsOld: false }
}

const get: KeyOperation = { kind: 'get', keys: [0] }
const getCounter: KeyOperation = { kind: 'get', keys: [2] }
const increment: KeyOperation = { kind: 'increment', key: 2, by: 1 }
const append = (value: string): KeyOperation => ({ kind: 'append', key: 1, value })
const getText: KeyOperation = { kind: 'get', keys: [1] }
/** An expiry that may happen at any time from now on. */
const expire = (expires: number): Recorded => ['store', { kind: 'expire', keys: [0, 1], expires }, null]
/** An expiry that must have happened by now. */
const expired = (expires: number): Recorded => ['store', { kind: 'expire', keys: [0, 1], expires }, EXPIRED]

describe('the key history checker', () => {
  test('rejects a stale read', () => {
    const calls: Recorded[] = [
      ['a', set('x1/0;'), 'OK'],
      ['a', set('x2/0;'), 'OK'],
    ]
    assert.equal(verdictOf(...calls, ['b', get, '"x2/0;"']), 'linearizable')
    assert.equal(verdictOf(...calls, ['b', get, '"x1/0;"']), 'violated')
  })

  test("rejects a transaction that commits despite another client's write after WATCH", () => {
    const transaction = (seen: string): KeyOperation => ({
      kind: 'transaction',
      watched: 0,
      seen,
      steps: [set('t/0;'), get, increment],
    })
    const before: Recorded[] = [
      ['a', set('x/0;'), 'OK'],
      ['b', get, '"x/0;"'],
    ]
    const done = 'OK "t/0;" 1'
    assert.equal(
      verdictOf(...before, ['b', transaction('"x/0;"'), done], ['a', get, '"t/0;"']),
      'linearizable',
    )
    const between: Recorded[] = [...before, ['a', set('y/0;'), 'OK']]
    assert.equal(verdictOf(...between, ['b', transaction('"x/0;"'), done]), 'violated')
    assert.equal(
      verdictOf(...between, ['b', transaction('"x/0;"'), 'nil'], ['a', get, '"y/0;"']),
      'linearizable',
    )
    assert.equal(verdictOf(...between, ['b', transaction('"x/0;"'), 'nil'], ['a', get, '"t/0;"']), 'violated')
    // A partly applied transaction, or one with a read from another moment.
    assert.equal(
      verdictOf(...before, ['b', transaction('"x/0;"'), done], ['a', getCounter, 'nil']),
      'violated',
    )
    assert.equal(verdictOf(...before, ['b', transaction('"x/0;"'), 'OK "x/0;" 1']), 'violated')
  })

  test('tracks a value and its expiry through RENAME and COPY', () => {
    const rename: KeyOperation = { kind: 'rename', from: 0, to: 1 }
    const copy: KeyOperation = { kind: 'copy', from: 0, to: 1 }
    const made: Recorded = ['a', set('x/0;', 7), 'OK']
    assert.equal(
      verdictOf(made, ['a', rename, 'OK'], ['b', get, 'nil'], ['b', getText, '"x/0;"']),
      'linearizable',
    )
    assert.equal(verdictOf(made, ['a', rename, 'OK'], ['b', get, '"x/0;"']), 'violated')
    assert.equal(verdictOf(['a', rename, 'ERR no such key'], made, ['a', copy, '1']), 'linearizable')
    assert.equal(verdictOf(made, ['a', copy, '0']), 'violated')
    assert.equal(verdictOf(made, ['a', rename, 'OK'], ['b', getText, 'nil']), 'violated')
    assert.equal(
      verdictOf(made, expire(7), ['a', copy, '1'], ['b', getText, 'nil'], ['b', get, 'nil']),
      'linearizable',
    )
  })

  test('rejects the loss of an acknowledged write', () => {
    assert.equal(verdictOf(['a', set('x/0;'), 'OK'], ['b', get, 'nil']), 'violated')
    assert.equal(verdictOf(['a', set('x/0;'), null], ['b', get, 'nil']), 'linearizable')
  })

  test('rejects a command that is applied twice', () => {
    assert.equal(verdictOf(['a', increment, '1'], ['b', getCounter, '"1"']), 'linearizable')
    assert.equal(verdictOf(['a', increment, '1'], ['b', getCounter, '"2"']), 'violated')
    assert.equal(verdictOf(['a', increment, null], ['b', getCounter, '"2"']), 'violated')
    const doubled: Recorded[] = [
      ['a', append('x/0;'), null],
      ['b', getText, '"x/0;x/0;"'],
    ]
    assert.equal(verdictOf(...doubled), 'violated')
  })

  test('rejects a write of unknown outcome that is read and then disappears', () => {
    const read: Recorded[] = [
      ['a', set('x/0;'), null],
      ['b', get, '"x/0;"'],
    ]
    assert.equal(verdictOf(...read, ['c', get, '"x/0;"']), 'linearizable')
    assert.equal(verdictOf(...read, ['c', get, 'nil']), 'violated')
  })

  test('rejects a partly applied multi-key write', () => {
    const both: KeyOperation = {
      ...set('x/0;'),
      kind: 'set',
      writes: [
        [0, 'x/0;'],
        [1, 'y/0;'],
      ],
    } as KeyOperation
    const read: KeyOperation = { kind: 'get', keys: [0, 1] }
    assert.equal(verdictOf(['a', both, null], ['b', read, '"x/0;" "y/0;"']), 'linearizable')
    assert.equal(verdictOf(['a', both, null], ['b', read, '"x/0;" nil']), 'violated')
  })

  test('rejects a key that expires early, expires with the wrong value, or returns after expiry', () => {
    const due = 1_000_005
    const written: Recorded[] = [['a', set('x/0;', due), 'OK']]
    assert.equal(verdictOf(...written, ['b', get, 'nil']), 'violated', 'not due')
    assert.equal(verdictOf(...written, expire(due), ['b', get, 'nil']), 'linearizable')
    assert.equal(
      verdictOf(...written, expire(due), ['b', get, '"x/0;"']),
      'linearizable',
      'late expiry is allowed',
    )
    const gone: Recorded[] = [...written, expire(due), ['b', get, 'nil']]
    assert.equal(verdictOf(...gone, ['b', get, '"x/0;"']), 'violated', 'the expired key reappeared')
    const replaced: Recorded[] = [...written, ['a', set('y/0;'), 'OK'], expire(due)]
    assert.equal(
      verdictOf(...replaced, ['b', get, 'nil']),
      'violated',
      'the expiry belonged to another value',
    )
  })

  test('rejects a key that outlives its TTL', () => {
    const due = 1_000_005
    const written: Recorded[] = [['a', set('x/0;', due), 'OK']]
    assert.equal(verdictOf(...written, expired(due), ['b', get, 'nil']), 'linearizable')
    assert.equal(verdictOf(...written, expired(due), ['b', get, '"x/0;"']), 'violated')
    const rename: KeyOperation = { kind: 'rename', from: 0, to: 1 }
    const moved: Recorded[] = [...written, ['a', rename, 'OK'], expired(due)]
    assert.equal(verdictOf(...moved, ['b', getText, 'nil']), 'linearizable')
    assert.equal(verdictOf(...moved, ['b', getText, '"x/0;"']), 'violated', 'the expiry moves with the value')
    const replaced: Recorded[] = [...written, ['a', set('y/0;'), 'OK'], expired(due)]
    assert.equal(
      verdictOf(...replaced, ['b', get, '"y/0;"']),
      'linearizable',
      'the expiry belonged to another value',
    )
  })
})
