import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { createSimRandom } from '../../sim/world/random.ts'
import { MessageSender, receiveMessages } from './thread-channel.ts'

type Channel = {
  sender: MessageSender<object>
  posted: unknown[]
  received: object[]
  deliver: (count: number) => void
}

function createChannel(): Channel {
  const [posted, received]: [unknown[], object[]] = [[], []]
  let listener: (message: unknown) => void
  const port = {
    postMessage: (message: unknown) => posted.push(structuredClone(message)),
    on: (event: string, given: typeof listener) => event === 'message' && (listener = given),
  }
  const deliver = (count: number): void => {
    for (const message of posted.splice(0, count)) listener(message)
  }
  const sender = new MessageSender(port)
  receiveMessages(port, (message) => received.push(message), globalThis.setImmediate)
  deliver(1)
  return { sender, posted, received, deliver }
}

test('encoded and cloned messages keep their order while the ring fills and wraps around', async () => {
  const { sender, received, deliver } = createChannel()
  const random = createSimRandom('thread-channel')
  const sent: object[] = []
  for (let id = 0; id < 5_000; id++) {
    const length = Math.floor(random.next() ** 32 * 320_000)
    const values = ['é'.repeat(length), new Uint8Array(length).fill(id), `値${id}`, new Map([[id, id]])]
    const message = { id, value: values[Math.floor(random.next() * 3.1)] }
    sent.push(message)
    sender.send(message)
    if (random.next() < 0.03) deliver(random.u32() % 60)
    if (id % 100 === 0) await setImmediate()
  }
  deliver(sent.length)
  await setImmediate()
  assert.deepEqual(received, sent)
})

test('small messages share a wake-up and are copied when sent; a refused or nested one disturbs no other', () => {
  const { sender, posted, received, deliver } = createChannel()
  const vector = Float32Array.of(1)
  sender.send({ vector })
  vector[0] = 2
  assert.throws(() => sender.send({ callback: () => {} }), /could not be cloned/)
  sender.send({ vector })
  assert.deepEqual(posted, [null])
  sender.send({
    get outer() {
      sender.send({ inner: 1 })
      return 2
    },
  })
  deliver(2)
  assert.deepEqual(received, [{ vector: Float32Array.of(1) }, { vector }, { inner: 1 }, { outer: 2 }])
})

test('a message that the receiver cannot deserialize is reported, and blocks no later one', () => {
  const events = new EventEmitter()
  const port = {
    on: events.on.bind(events),
    postMessage: (message: unknown) =>
      (message as { id?: number } | null)?.id === 2
        ? events.emit('messageerror', new RangeError('too deep'))
        : events.emit('message', message),
  }
  const seen: unknown[] = []
  const receiver = receiveMessages<{ id: number }>(port, ({ id }) => seen.push(id))
  receiver.onUnreadable = (id, { message }) => seen.push(`${id}: ${message}`)
  const sender = new MessageSender(port)
  for (const id of [1, 2, 3, 4, 5]) sender.send({ id, value: id % 2 === 0 ? new Map() : null })
  assert.deepEqual(seen, [1, '2: too deep', 3, 4, 5])
})
