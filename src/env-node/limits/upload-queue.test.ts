import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Upload, UploadQueue } from './upload-queue.ts'

const MIB = 1024 * 1024

function createQueue() {
  const queue = new UploadQueue(64 * MIB)
  const started: string[] = []
  const add = (name: string, bytes: number, connection: object = {}): Upload => {
    const upload = { connection, bytes, idlePolls: 0, start: () => started.push(name) }
    queue.add(upload)
    return upload
  }
  return { queue, started, add }
}

test('large requests start in order as memory is freed; small requests and other connections are not held back', () => {
  const { queue, started, add } = createQueue()
  const bulk = {}
  const first = add('bulk 1', 20 * MIB, bulk)
  add('bulk 2', MIB, bulk)
  add('other', 20 * MIB)
  add('too large', 20 * MIB)
  add('behind it', MIB)
  add('small', 1_000)
  assert.deepEqual(started, ['bulk 1', 'other', 'small'])
  queue.remove(first)
  assert.deepEqual(started.slice(3), ['bulk 2', 'too large', 'behind it'])
})

test('a stalled upload does not block the queue, but an executing request does', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const { started, add } = createQueue()
  add('stalled', 40 * MIB)
  add('executing', 40 * MIB).idlePolls = null
  add('last', 40 * MIB)
  for (let poll = 0; poll < 20; poll++) t.mock.timers.tick(250)
  assert.deepEqual(started, ['stalled', 'executing'])
})
