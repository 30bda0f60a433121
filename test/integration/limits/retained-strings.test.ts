/** Logs and counters that keep a part of a request do not retain the request. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { OperationLatencies } from '../../../src/base/operation-latencies.ts'
import { createNodeClock } from '../../../src/env-node/node-clock.ts'
import { CommandStatistics } from '../../../src/redis/monitoring/command-statistics.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import { RecentLog } from '../../../src/runtime/diagnostics/recent-log.ts'
import { AuditLog } from '../../../src/server/control/access/audit-log.ts'
import { OK } from '../../../src/state/keys/reply.ts'
import { recordingLogger } from '../../support/replica-helpers.ts'

const REQUEST_BYTES = 900_000
const REQUESTS = 26

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

function usedBytes(): number {
  // The second collection waits until the first has freed its buffers.
  collect()
  collect()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}

function assertNotRetained(keep: (request: string) => void): void {
  const before = usedBytes()
  for (let at = 0; at < REQUESTS; at++)
    keep(
      Buffer.alloc(REQUEST_BYTES, ' ')
        .fill(65 + at, 0, 20)
        .latin1Slice(),
    )
  const retained = (usedBytes() - before) / REQUEST_BYTES
  assert(retained < REQUESTS / 4, `${retained} requests are retained`)
}

test('the slow log and the error counters', () => {
  const statistics = new CommandStatistics(
    () => ({ slowerThanUs: 0, entriesMax: 128 }),
    Date.now,
    new OperationLatencies(),
  )
  const { info } = REDIS_COMMANDS.describe('set') ?? assert.fail()
  assertNotRetained((request) => {
    const args = ['set', request.slice(0, 50), request]
    statistics.record({ info, args }, OK, 0, 1, { remoteAddress: '', name: '' })
    statistics.recordError(request)
  })
  assert.deepEqual([statistics.slow.length, statistics.errors.length], [REQUESTS, REQUESTS])
})

test('the recent log lines', () => {
  const recent = new RecentLog()
  const logger = recent.wrap({ ...recordingLogger([]), warning: () => {} })
  assertNotRetained((request) => logger.warning('refused', { request, name: request.slice(0, 50) }))
  assert.equal(recent.lines.length, REQUESTS)
})

test('the audit log', (t) => {
  const audit = new AuditLog(createNodeClock(), recordingLogger([]))
  t.after(() => audit.stop())
  const origin = { protocol: 'redis', address: '127.0.0.1' } as const
  assertNotRetained((target) =>
    audit.record('denial', { user: 'u', origin, action: 'get', target, outcome: 'denied' }),
  )
})
