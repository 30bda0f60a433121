import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { encodeRequest } from '../../test/compatibility/differential/resp-request.ts'
import { connectStubbed, createStubServer } from '../../test/compatibility/differential/stub-connection.ts'
import { storageError } from '../base/errors/errors.ts'
import { type MemoryLeases, UNLIMITED_LEASES } from '../base/memory-lease.ts'
import { CALL_VERSION } from '../base/version.ts'
import { OK } from '../state/keys/reply.ts'
import { HEARTBEAT } from './heartbeats.ts'
import { REDIS_COMMANDS } from './redis-commands.ts'

const CHUNK_BYTES = 256 * 1024
const NO_MEMORY: MemoryLeases = {
  charge: () => {},
  open: (costs) => ({
    ...UNLIMITED_LEASES.open(costs),
    hold: () => Promise.reject(storageError('memoryExhausted')),
  }),
}

for (const [kind, workingMemory, reply] of [
  ['an admitted', UNLIMITED_LEASES, /^\+OK\r\n$/],
  ['a refused', NO_MEMORY, /^-.*memoryExhausted.*\r\n$/],
] as const)
  test(`a node sends heartbeats only while the bytes of ${kind} request keep arriving`, async () => {
    const timers = new Set<() => void>()
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), (_, respond) => respond(OK), {
      workingMemory,
      setTimer(_, run) {
        timers.add(run)
        return { cancel: () => timers.delete(run) }
      },
    })
    const outputOfInterval = async (input?: string): Promise<string> => {
      if (input !== undefined) client.receive(input)
      await setImmediate()
      const due = [...timers]
      timers.clear()
      for (const run of due) run()
      return client.take()
    }
    await outputOfInterval(encodeRequest(['holdfast.call', CALL_VERSION, '0', 'ping', '', '', '250']))
    const request = encodeRequest(['set', 'key', 'v'.repeat(4 * CHUNK_BYTES)])
    for (let at = 0; at < 4 * CHUNK_BYTES; at += CHUNK_BYTES)
      assert.equal(await outputOfInterval(request.slice(at, at + CHUNK_BYTES)), HEARTBEAT)
    assert.equal(await outputOfInterval(), '')
    assert.match(await outputOfInterval(request.slice(4 * CHUNK_BYTES)), reply)
  })
