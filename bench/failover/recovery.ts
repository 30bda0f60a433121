/**
 * A new replica and a replica's catch-up, in Holdfast and in Kvrocks, with the same data and the same steady writes.
 * Holdfast's figures are those of `holdfast drill recovery`. Its times include the start of the node; those of Kvrocks do not.
 *
 *   bash tools/setup-conda.sh kvrocks
 *   node bench/failover/recovery.ts [--megabytes 1000] [--outage-seconds 60]
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Redis } from 'ioredis'
import { VALUE_BYTES } from '../../src/cli/drill/key-series.ts'
import type { RecoveryDrillResult } from '../../src/cli/drill/run-recovery-drills.ts'
import { numberOption } from '../../tools/number-option.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { startKvrocks } from '../stores/subjects.ts'

const WRITES_PER_SECOND = 500
const LOAD_BATCH_KEYS = 250
const POLL_MS = 20

/** `senderCpuMs` includes the CPU time of the steady writes. */
type Measured = {
  readonly store: string
  readonly recovery: string
  readonly ms: number
  readonly senderCpuMs: number
}

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '1000' },
    'outage-seconds': { type: 'string', default: '60' },
  },
})
const megabytes = numberOption('--megabytes', values.megabytes)
const outageSeconds = numberOption('--outage-seconds', values['outage-seconds'])

function measureHoldfast(): Measured[] {
  const words = ['drill', 'recovery', '--json', `--data=${megabytes}MB`, `--writes=${WRITES_PER_SECOND}`]
  const command = [join(PROJECT_ROOT, 'src/cli/main.js'), ...words, 'replacement', `outage:${outageSeconds}s`]
  const output = execFileSync(process.execPath, command, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  return (JSON.parse(output) as { results: RecoveryDrillResult[] }).results.flatMap(({ drill, recoveries }) =>
    recoveries.map(({ node, redundancyMs, cpuMs }) => ({
      store: 'Holdfast',
      recovery: drill,
      ms: redundancyMs,
      // The leader both sends and serves the writes, so it is the busiest of the other nodes.
      senderCpuMs: Math.max(...Object.entries(cpuMs).map(([id, ms]) => (id === node ? 0 : ms))),
    })),
  )
}

async function measureKvrocks(): Promise<Measured[]> {
  const [primary, replica] = [await startKvrocks(), await startKvrocks()]
  const [source, target] = [new Redis(primary.endpoint), new Redis(replica.endpoint)]
  let keys = 0
  const write = (count: number): Promise<unknown> =>
    source.mset(...Array.from({ length: count }, () => [`key:${keys++}`, randomBytes(VALUE_BYTES)]).flat())
  const time = async (recovery: string, begin: () => unknown): Promise<Measured> => {
    const [startMs, cpuBefore] = [performance.now(), cpuMicroseconds([primary.pid])]
    await begin()
    await untilCaughtUp(source, target)
    const senderCpuMs = (cpuMicroseconds([primary.pid]) - cpuBefore) / 1_000
    return { store: 'Kvrocks', recovery, ms: Math.round(performance.now() - startMs), senderCpuMs }
  }
  while (keys * VALUE_BYTES < megabytes * 1e6) await write(LOAD_BATCH_KEYS)
  const pending = new Set<Promise<unknown>>()
  const writer = setInterval(() => {
    for (let at = 0; at < (WRITES_PER_SECOND * POLL_MS) / 1_000; at++) {
      const written: Promise<unknown> = write(1).then(() => pending.delete(written))
      pending.add(written)
    }
  }, POLL_MS)
  try {
    const copy = await time('replacement', () => target.slaveof(primary.endpoint.host, primary.endpoint.port))
    process.kill(replica.pid, 'SIGSTOP')
    // Close the connection, or its buffers would take a part of the missed writes.
    await source.call('CLIENT', 'KILL', 'TYPE', 'slave')
    await sleep(outageSeconds * 1_000)
    return [copy, await time('outage', () => process.kill(replica.pid, 'SIGCONT'))]
  } finally {
    clearInterval(writer)
    await Promise.all(pending)
    process.kill(replica.pid, 'SIGCONT')
    for (const client of [source, target]) client.disconnect()
    for (const server of [replica, primary]) await server.stop()
  }
}

/** Resolves once the replica has everything that the primary had one poll earlier. */
async function untilCaughtUp(source: Redis, target: Redis): Promise<void> {
  const offsetOf = async (client: Redis, field: string): Promise<number> => {
    // A replica refuses commands while it opens the files that it has received.
    const info = await client.info('replication').catch((error: Error) => {
      assert.match(error.message, /LOADING/)
      return ''
    })
    return Number(new RegExp(`${field}:(\\d+)`).exec(info)?.[1] ?? -1)
  }
  for (;;) {
    const goal = await offsetOf(source, 'master_repl_offset')
    assert(goal > 0, 'the primary reports no offset')
    await sleep(POLL_MS)
    if ((await offsetOf(target, 'slave_repl_offset')) >= goal) return
  }
}

console.table([...(await measureKvrocks()), ...measureHoldfast()])
