/** A worker on the state machine alone. Its handlers advance the clock, as if they blocked the event loop. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { start } from '../../../test/support/queue-client.ts'
import { SYSTEM_ENV } from '../../client/client-env.ts'
import { createPolicy } from '../handle-policy.ts'
import type { Transport } from '../transport.ts'
import { Isolation } from './isolation.ts'
import { printError } from './job-errors.ts'
import { JobWorker } from './worker.ts'

let replies: Promise<unknown> | null = null
const BEFORE_COMPUTING = {
  nothing: null,
  'a promise': () => Promise.resolve(),
  'an event': () => nextTurn(),
  'replies that arrive together': () => (replies ??= nextTurn().then(() => (replies = null))),
}

for (const [awaited, before] of Object.entries(BEFORE_COMPUTING))
  test(`ten handlers that await ${awaited} and then compute for 0.4 s keep their leases of 3 s`, async () => {
    const { client, q, stats } = start()
    for (let at = 0; at < 10; at++) q('add', at)
    const clock = { monotonicMs: () => client.timeMs, setTimer: () => ({ cancel: () => {} }) }
    // As on a connection, a call leaves at the end of the tick, and its reply arrives in a later turn.
    const call = (_: string, args: string[]) =>
      new Promise((resolve) => process.nextTick(() => resolve(nextTurn(client.call(...args)))))
    const transport = { env: { ...SYSTEM_ENV, clock }, call, wait: () => new Promise(() => {}) }
    const overdueMs: unknown[] = []
    const handler = async (): Promise<void> => {
      if (before !== null) await before()
      client.timeMs += 400
      overdueMs.push(stats()['oldest-waiting-ms'])
    }
    const options = { concurrency: 10, leaseMs: 3_000 }
    const worker = new JobWorker(transport as unknown as Transport, 'q', handler, options, {
      isolation: new Isolation(),
      policy: createPolicy({}),
    })
    while (stats()['completed'] !== 10) await nextTurn()
    await worker.stop()
    assert.deepEqual(overdueMs, Array(10).fill(0))
  })

for (const [roundTripMs, expected] of [
  [1, [2, 'wait']],
  [5, [2, 2, 0, 'wait']],
] as const)
  test(`only a slow claim of several jobs replaces the wait with a pause (${roundTripMs} ms)`, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const { client, q } = start()
    for (const data of [1, 2]) q('add', data)
    const steps: unknown[] = []
    const waiting = Promise.withResolvers<void>()
    const call = async (_: string, args: string[]) => {
      const reply = client.call(...args) as unknown[][]
      client.timeMs += roundTripMs
      if (args[0] === 'holdfast.qlease' && steps.push(reply[3]?.length) === 1)
        for (const data of [3, 4]) q('add', data)
      return reply
    }
    const wait = () => {
      steps.push('wait')
      waiting.resolve()
      return new Promise(() => {})
    }
    const env = { ...SYSTEM_ENV, clock: { ...SYSTEM_ENV.clock, monotonicMs: () => client.timeMs } }
    const worker = new JobWorker(
      { env, call, wait } as unknown as Transport,
      'q',
      () => waiting.promise,
      { concurrency: 10 },
      { isolation: new Isolation(), policy: createPolicy({}) },
    )
    await waiting.promise
    assert.deepEqual(steps, expected)
    await worker.stop()
  })

test('the default report escapes control characters, and indents further lines', (t) => {
  const { mock } = t.mock.method(console, 'error', () => {})
  printError('q\x07', new Error('\x1b[2J%s\nforged'))
  assert.match(
    String(mock.calls[0]?.arguments),
    /^holdfast: queue q\\x07: worker: Error: \\x1b\[2J%s\n {2}forged\n +at /,
  )
})
