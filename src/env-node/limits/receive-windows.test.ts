/** grpc-server.test.ts covers the window sizes on a real connection. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReceiveWindows } from './receive-windows.ts'

test('a client that keeps sending without acknowledging a smaller window is disconnected', (t) => {
  t.mock.timers.enable({ apis: ['setImmediate', 'setInterval'] })
  const acknowledgements: (() => void)[] = []
  const refusals = new Set<string>()
  const session = { settings: (_settings: object, done: () => void) => acknowledgements.push(done) }
  const socket = { bytesRead: 0, once: () => {} }
  const slot = { refuse: (limit: string) => refusals.add(limit) }
  const windows = new ReceiveWindows(session as never, socket as never, slot as never)
  const receive = (mebibytes: number): string[] => {
    socket.bytesRead += mebibytes * 2 ** 20
    t.mock.timers.tick(100)
    return [...refusals]
  }
  const call = {}
  windows.onRequestStart(call)
  windows.onRequestAdmitted(call, 64 * 2 ** 20)
  receive(0)
  acknowledgements[0]?.()
  assert.deepEqual(receive(64), [])
  windows.onRequestEnd(call)
  assert.deepEqual([receive(0), receive(16), receive(1)], [[], [], ['unacknowledged-settings']])
})
