/**
 * The Kvrocks side of recovery.ts. Kvrocks replays its WAL to a new replica while it still has it, and otherwise sends a
 * checkpoint's files (a full sync). A long-running primary has only the second choice, so the new replicas here are made to need it.
 *
 * Its primary acknowledges a write after its own sync, without waiting for a replica. So compare each store's latency only with its usual one.
 */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { percentile } from '../../src/drills/drill-report.ts'
import { KeySeries } from '../../src/drills/key-series.ts'
import type { CopyRate } from '../../src/state/cluster/catalog.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { startKvrocks } from '../stores/subjects.ts'

const LOAD_BATCH_BYTES = 250_000
const POLL_MS = 20
const WRITE_TICK_MS = 10
/** How long the writes run before a recovery, as in the drill. */
const BASELINE_MS = 10_000

export type RecoveryPlan = {
  readonly dataBytes: number
  readonly valueBytes: number
  readonly copyRates: readonly CopyRate[]
  readonly outageSeconds: number
  readonly writesPerSecond: number
}

export type Measured = {
  readonly store: string
  /** The limit on the copy to a new replica; null for a catch-up. */
  readonly copyRate: CopyRate | null
  /** How the store sent the data. */
  readonly kind: string
  readonly ms: number
  /** While the data was being sent. Null if the store does not report it. */
  readonly bytesPerSecond: number | null
  /** Includes the CPU time of the steady writes. */
  readonly senderCpuMs: number
  readonly usualP99Ms: number | undefined
  readonly p99Ms: number | undefined
}

type Server = Awaited<ReturnType<typeof startKvrocks>> & { readonly client: Redis }

/** Returns one new replica for each copy rate, and then the catch-up. */
export async function measureKvrocks(plan: RecoveryPlan): Promise<Measured[]> {
  return withServer(async (primary) => {
    await load(primary.client, plan)
    const writes = new SteadyWrites(new Redis(primary.endpoint), plan)
    const results: Measured[] = []
    try {
      for (const [at, rate] of plan.copyRates.entries()) {
        await withServer(async (replica) => {
          results.push(await fullSync(primary, replica, writes, rate))
          if (at === plan.copyRates.length - 1 && plan.outageSeconds > 0)
            results.push(await catchUp(primary, replica, writes, plan.outageSeconds))
        })
      }
    } finally {
      await writes.stop()
    }
    return results
  })
}

async function withServer<Result>(use: (server: Server) => Promise<Result>): Promise<Result> {
  // The WAL then names its origin, so a primary refuses to continue the WAL of another server.
  const server = await startKvrocks({ 'use-rsid-psync': 'yes' })
  const client = new Redis(server.endpoint)
  try {
    return await use({ ...server, client })
  } finally {
    client.disconnect()
    await server.stop()
  }
}

async function load(client: Redis, { dataBytes, valueBytes }: RecoveryPlan): Promise<void> {
  const series = new KeySeries('loaded', valueBytes)
  const [keys, batchKeys] = [Math.ceil(dataBytes / valueBytes), series.batchKeys(LOAD_BATCH_BYTES)]
  for (let first = 0; first < keys; first += batchKeys) {
    const values = series.values(first, Math.min(batchKeys, keys - first))
    await client.mset(...values.flatMap((value, at) => [series.key(first + at), value]))
  }
}

async function fullSync(
  primary: Server,
  replica: Server,
  writes: SteadyWrites,
  copyRate: CopyRate,
): Promise<Measured> {
  const mebibytes = copyRate === 'unlimited' ? 0 : Math.round(copyRate / 2 ** 20)
  await primary.client.config('SET', 'max-replication-mb', mebibytes)
  // A write of its own keeps the replica from asking for the primary's WAL.
  await replica.client.set('foreign', '1')
  const usualP99Ms = await writes.measureUsual()
  const { host, port } = primary.endpoint
  const measured = await time(primary, replica, writes, () => replica.client.slaveof(host, port))
  assert.equal(measured.kind, 'full sync', 'Kvrocks did not send its files')
  assert.equal(await replica.client.get('foreign'), null, "the replica's own data was not replaced")
  return { ...measured, copyRate, usualP99Ms }
}

async function catchUp(
  primary: Server,
  replica: Server,
  writes: SteadyWrites,
  outageSeconds: number,
): Promise<Measured> {
  const usualP99Ms = await writes.measureUsual()
  process.kill(replica.pid, 'SIGSTOP')
  try {
    // Close the connection, or its buffers would take a part of the missed writes.
    await primary.client.call('CLIENT', 'KILL', 'TYPE', 'slave')
    await sleep(outageSeconds * 1_000)
    const measured = await time(primary, replica, writes, () => process.kill(replica.pid, 'SIGCONT'))
    return { ...measured, copyRate: null, usualP99Ms }
  } finally {
    process.kill(replica.pid, 'SIGCONT')
  }
}

async function time(
  primary: Server,
  replica: Server,
  writes: SteadyWrites,
  begin: () => unknown,
): Promise<Omit<Measured, 'copyRate' | 'usualP99Ms'>> {
  const fullSyncsBefore = await infoField(primary.client, 'stats', 'sync_full')
  writes.takeP99()
  const [startMs, cpuBefore] = [performance.now(), cpuMicroseconds([primary.pid])]
  await begin()
  await untilCaughtUp(primary.client, replica.client)
  const [ms, p99Ms] = [performance.now() - startMs, writes.takeP99()]
  const senderCpuMs = (cpuMicroseconds([primary.pid]) - cpuBefore) / 1_000
  const isFull = (await infoField(primary.client, 'stats', 'sync_full')) > fullSyncsBefore
  return {
    store: 'Kvrocks',
    kind: isFull ? 'full sync' : 'WAL replay',
    ms,
    bytesPerSecond: null,
    senderCpuMs,
    p99Ms,
  }
}

/** Resolves once the replica follows the primary's WAL, and has everything that the primary had one poll earlier. */
async function untilCaughtUp(source: Redis, target: Redis): Promise<void> {
  for (;;) {
    const goal = await infoField(source, 'replication', 'master_repl_offset')
    assert(goal > 0, 'the primary reports no offset')
    await sleep(POLL_MS)
    if ((await infoField(target, 'replication', 'slave_repl_offset')) >= goal) return
  }
}

/** Returns -1 if the field is absent. */
async function infoField(client: Redis, section: string, field: string): Promise<number> {
  // A replica refuses commands while it opens the files that it has received.
  const info = await client.info(section).catch((error: Error) => {
    assert.match(error.message, /LOADING/)
    return ''
  })
  return Number(new RegExp(`^${field}:(\\d+)`, 'm').exec(info)?.[1] ?? -1)
}

/** Writes new keys at a fixed rate, whether or not the earlier writes have finished. A failed write ends the process. */
class SteadyWrites {
  readonly #client: Redis
  readonly #timer: NodeJS.Timeout
  #latenciesMs: number[] = []

  constructor(client: Redis, { valueBytes, writesPerSecond }: RecoveryPlan) {
    this.#client = client
    const startMs = performance.now()
    let next = 0
    this.#timer = setInterval(() => {
      const sentMs = performance.now()
      for (; next < ((sentMs - startMs) * writesPerSecond) / 1_000; next++) {
        void client
          .append(`written:${next}`, randomBytes(valueBytes))
          .then(() => this.#latenciesMs.push(performance.now() - sentMs))
      }
    }, WRITE_TICK_MS)
  }

  /** Covers the writes that have finished since the previous call. */
  takeP99(): number | undefined {
    const latenciesMs = this.#latenciesMs
    this.#latenciesMs = []
    return latenciesMs.length === 0 ? undefined : percentile(latenciesMs, 0.99)
  }

  async measureUsual(): Promise<number | undefined> {
    this.takeP99()
    await sleep(BASELINE_MS)
    return this.takeP99()
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer)
    // The reply follows those of all writes in flight, which a disconnect would reject.
    await this.#client.ping()
    this.#client.disconnect()
  }
}
