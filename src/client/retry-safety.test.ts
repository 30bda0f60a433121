/** Tests of retry safety: error classification, request ids and the order of commands on a key. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { redisErrorLine } from '../base/errors/error-edges.ts'
import { storageError } from '../base/errors/errors.ts'
import { KeyOrder } from './key-order.ts'
import { classifyMilvus } from './milvus-errors.ts'
import { classifyErrorReply } from './redis-errors.ts'
import { RequestIds } from './request-ids.ts'

test('both protocols classify the errors of the catalogue alike', () => {
  const verdicts = [
    ['noLeader', 'unavailable'],
    ['nodeDraining', 'unavailable'],
    ['overloaded', 'unavailable'],
    ['outcomeUnknown', 'unknown'],
    ['partlyWritten', 'unknown'],
    ['diskFull', 'rejected'],
    ['valueTooLarge', 'rejected'],
  ] as const
  for (const [name, verdict] of verdicts) {
    const error = storageError(name)
    assert.equal(classifyErrorReply(redisErrorLine(error)), verdict, name)
    const status = { code: 5, reason: `${error.code} ${name}: ${error.message}` }
    assert.equal(classifyMilvus({ status: 'fulfilled', value: { status } }), verdict, name)
  }
  assert.equal(classifyErrorReply('WRONGTYPE Operation against a key'), 'answered')
  assert.equal(classifyErrorReply('TRYAGAIN the error of a script'), 'answered')
  assert.equal(classifyErrorReply('LOADING Holdfast is waiting for its cluster'), 'unavailable')
})

test('a lost gRPC connection leaves the outcome unknown, and a refused one does not', () => {
  const classify = (code: number, details: string): string =>
    classifyMilvus({ status: 'rejected', reason: Object.assign(new Error(details), { code, details }) })
  assert.equal(classify(14, 'Connection dropped'), 'unknown')
  assert.equal(classify(4, 'Deadline exceeded'), 'unknown')
  assert.equal(classify(14, 'No connection established. Last error: connect ECONNREFUSED'), 'unavailable')
  assert.equal(classify(14, '8002 noLeader: no leader'), 'unavailable')
  assert.equal(classify(16, 'auth check failure'), 'rejected')
})

test('a request id acknowledges only finished calls, and keeps its session when a new one starts', () => {
  let nowMs = 1_000
  const ids = new RequestIds(() => nowMs)
  const [first, stuck, third] = [ids.next(), ids.next(), ids.next()]
  third.release()
  first.release()
  const words = stuck.words()
  assert.deepEqual(words.slice(2), ['1000', '2', '2'])
  for (let write = 0; write < 2_046; write++) ids.next().release()
  const renewed = ids.next().words()
  assert.notEqual(renewed[1], words[1])
  assert.deepEqual([renewed.slice(3), stuck.words()], [['1', '1'], words])
  nowMs += 6 * 3_600_000
  assert.deepEqual(ids.next().words().slice(2), [String(nowMs), '1', '1'])
})

test('reads of a key run concurrently, and a write waits for all earlier commands even if one was aborted', async () => {
  const order = new KeyOrder()
  const started: string[] = []
  const enter = (name: string, keys: string, isWrite: boolean): (() => void) => {
    const { after, leave } = order.enter(new Set(keys), isWrite)
    void Promise.resolve(after).then(() => started.push(name))
    return leave
  }
  const expect = async (names: readonly string[]): Promise<void> => {
    await nextTurn()
    assert.deepEqual(started.splice(0), names)
  }
  const write = enter('write', 'a', true)
  const aborted = enter('aborted', 'a', true)
  const reads = [enter('read 1', 'a', false), enter('read 2', 'a', false)]
  enter('both', 'ab', true)
  enter('other', 'c', true)
  aborted()
  await expect(['write', 'other'])
  write()
  await expect(['aborted', 'read 1', 'read 2'])
  reads[1]?.()
  await expect([])
  reads[0]?.()
  await expect(['both'])
})

test('a barrier runs after the earlier commands and before the later ones, whatever their keys', async () => {
  const order = new KeyOrder()
  const turns = [order.enter(new Set('a'), false), order.barrier(), order.enter(new Set('b'), true)]
  const started: number[] = []
  for (const [index, { after }] of turns.entries())
    void Promise.resolve(after).then(() => started.push(index))
  for (const [index, { leave }] of turns.entries()) {
    await nextTurn()
    assert.deepEqual(started.splice(0), [index])
    leave()
  }
})
