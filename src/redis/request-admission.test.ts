import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { connectStubbed, createStubServer } from '../../test/compatibility/differential/stub-connection.ts'
import { storageError } from '../base/errors/errors.ts'
import { type MemoryLeases, UNLIMITED_LEASES } from '../base/memory-lease.ts'
import { OK } from '../state/keys/reply.ts'
import { REDIS_COMMANDS } from './redis-commands.ts'
import { RequestAdmission } from './request-admission.ts'
import { createRespParser } from './resp/resp-parser.ts'

const KIB = 1024
const encode = (words: string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`

test('a refused request is discarded wherever its chunks end, and the next one is intact', async () => {
  const fitting = ['set', 'key', 'f'.repeat(100 * KIB)]
  const requests = [
    ['set', 'key', 'v'.repeat(900 * KIB)],
    fitting,
    ['sadd', ...Array<string>(40_000).fill('member')],
    ['ping'],
  ]
  const input = Buffer.from(requests.map(encode).join(''))
  for (const chunkBytes of [1_021, 4_096, 65_536]) {
    let openLeases = 0
    let chargedBytes = 0
    const leases: MemoryLeases = {
      charge(bytes) {
        chargedBytes += bytes
      },
      open(costs) {
        openLeases += 1
        return {
          ...UNLIMITED_LEASES.open(costs),
          hold: (_, bytes) =>
            bytes <= 128 * KIB * costs.request ? null : Promise.reject(storageError('memoryExhausted')),
          release: () => void openLeases--,
        }
      },
    }
    const parser = createRespParser()
    const admission = new RequestAdmission(leases, parser, { isOpen: false, heldBytes: 0 }, () => {})
    const outcomes: unknown[] = []
    for (let at = 0; at < input.length; at += chunkBytes) {
      admission.received(chunkBytes)
      parser.append(input.subarray(at, at + chunkBytes))
      for (let words = parser.next(); words !== null; words = parser.next()) {
        outcomes.push(admission.start(0, words[0] as string, false) === null ? words : `${words[0]} refused`)
        admission.end(0)
      }
      admission.update()
      if (admission.isWaiting) await setImmediate()
      assert(parser.heldBytes <= 128 * KIB)
    }
    assert.deepEqual(outcomes, ['set refused', fitting, 'sadd refused', ['ping']])
    assert(chargedBytes > input.length / 2, 'the discarded input counts as garbage')
    assert.equal(openLeases, 0)
  }
})

for (const [valueKib, replies] of [
  [400, /^\+OK\r\n\+PONG\r\n$/],
  [4_000, /^-.*memoryExhausted.*\r\n\+PONG\r\n$/],
] as const)
  test(`a request of ${valueKib} KiB is admitted by its full size if the rest arrives while it waits`, async () => {
    const firstGrant = Promise.withResolvers<void>()
    let holds = 0
    const workingMemory: MemoryLeases = {
      charge: () => {},
      open: (costs) => ({
        ...UNLIMITED_LEASES.open(costs),
        hold(_, bytes) {
          if (holds++ === 0) return firstGrant.promise
          return bytes <= 512 * KIB * costs.request ? null : Promise.reject(storageError('memoryExhausted'))
        },
      }),
    }
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), (_, respond) => respond(OK), {
      workingMemory,
    })
    const input = encode(['set', 'key', 'v'.repeat(valueKib * KIB)]) + encode(['ping'])
    // The node reads on while a connection is paused, if the client does not read its replies.
    for (let at = 0; at < input.length; at += 64 * KIB) client.receive(input.slice(at, at + 64 * KIB))
    assert(client.connection.wantsPause)
    firstGrant.resolve()
    do {
      await setImmediate()
      client.endTurn()
    } while (client.connection.wantsPause || client.isWaiting)
    assert.match(client.take(), replies)
  })
