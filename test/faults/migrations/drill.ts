/**
 * Two application processes migrate a table on three nodes. The one that runs the steps gets SIGKILL during the rebuild, just after
 * its switch and during the backfill, and the leader gets it during each. The previous deployment reads and writes throughout. Every
 * row must pass each step once, every acknowledged write must remain, and no read may fail.
 *
 *   node test/faults/migrations/drill.ts [--rows 1000000]
 */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, HoldfastError, increment, type MigrationProgress } from '../../../src/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { startCluster } from '../nemesis/real-cluster.ts'
import { DEADLINE, FIRST, LAST, NAME } from './application.ts'

const BATCH_ROWS = 5_000
const FAILED_RUNS_MAX = 3
const rowCount = numberOption(
  '--rows',
  parseArgs({ options: { rows: { type: 'string', default: '1000000' } } }).values.rows,
)
assert(
  rowCount >= 2 * BATCH_ROWS,
  `--rows must be at least ${2 * BATCH_ROWS}, or the steps end before their faults`,
)

/** Each fault occurs once its step has passed this share of the rows. */
const faults = [
  { step: 'rebuild', share: 0.3, victim: 'application' },
  { step: 'rebuild', share: 0.5, victim: 'leader' },
  { step: 'switched', share: 1, victim: 'application' },
  { step: 'backfill', share: 0.3, victim: 'application' },
  { step: 'backfill', share: 0.6, victim: 'leader' },
]
const counts = { reads: 0, applied: 0, refused: 0, unknown: 0, failedRuns: 0 }
/** The ID of each serial number. Null if the outcome of its insert is unknown. */
const ids: (number | null)[] = []
const views = new Map<number, { applied: number; refused: number; unknown: number }>()
const stopping = new AbortController()
let restarts = Promise.resolve()

const cluster = await startCluster({ nodes: 3 })
const url = `holdfast://${cluster.endpoints.map(({ host, port }) => `${host}:${port}`).join()}`
const db = await connect(url, DEADLINE)
const orders = await db.tables.create(NAME, FIRST)

async function killLeader(): Promise<void> {
  const leader = await cluster.leader()
  await leader.kill()
  await leader.start()
}

/** Restarts the application until it has migrated, as a process manager would. */
async function supervise(): Promise<void> {
  while (!stopping.signal.aborted) {
    const child = fork(new URL('application.ts', import.meta.url), [url], { signal: stopping.signal })
    child.on('message', ({ step, rows = 0, total = 1 }: MigrationProgress) => {
      const [fault] = faults
      if (child.killed || fault?.step !== step || rows < fault.share * total) return
      faults.shift()
      console.error(`${step}, ${rows} of ${total}: killing the ${fault.victim}; ${JSON.stringify(counts)}`)
      if (fault.victim === 'leader') restarts = restarts.then(killLeader)
      else child.kill('SIGKILL')
    })
    if ((await once(child, 'exit'))[0] === 0) return
    if (!child.killed) assert(++counts.failedRuns <= FAILED_RUNS_MAX, 'the application keeps failing')
  }
}

async function outcomeOf(call: Promise<unknown>): Promise<'applied' | 'refused' | 'unknown'> {
  const outcome = await call.then(
    () => 'applied' as const,
    (error: unknown) => {
      if (error instanceof HoldfastError && error.code === 'collectionRebuilding') return 'refused' as const
      if (error instanceof HoldfastError && error.code === 'outcomeUnknown') return 'unknown' as const
      throw error
    },
  )
  counts[outcome] += 1
  return outcome
}

async function insert(): Promise<void> {
  const inserted = orders
    .insert([{ serial: ids.length, points: 0, views: 0 }])
    .then((keys) => ids.push(...keys))
  if ((await outcomeOf(inserted)) === 'unknown') ids.push(null)
}

async function update(): Promise<void> {
  const id = ids[randomInt(rowCount)] as number
  const own = views.get(id) ?? { applied: 0, refused: 0, unknown: 0 }
  views.set(id, own)
  own[await outcomeOf(orders.update([id], { views: increment(1) }))] += 1
}

async function read(): Promise<void> {
  const serial = randomInt(rowCount)
  const id = ids[serial] as number
  assert.deepEqual(await orders.get([id], { fields: ['serial'] }), [{ id, serial }])
  counts.reads += 1
}

async function repeat(step: () => Promise<void>): Promise<void> {
  while (!stopping.signal.aborted) await step().then(() => sleep(randomInt(100)))
}

async function verify(): Promise<void> {
  assert.deepEqual(faults, [], 'the migration ended before its faults')
  assert(counts.applied > 0 && counts.refused > 0, 'no write overlapped the migration')
  const found = new Uint8Array(ids.length)
  for await (const row of (await db.tables.create(NAME, LAST)).scan()) {
    const { id, serial, price, points } = row
    assert(found[serial] === 0 && id === (ids[serial] ?? id), `row ${id} is a duplicate, or was refused`)
    found[serial] = 1
    assert.deepEqual([price, points], serial < rowCount ? [100 * serial, 2 * serial] : [null, 0])
    const { applied = 0, unknown = 0 } = views.get(id) ?? {}
    assert(
      row.views >= applied && row.views <= applied + unknown,
      `an update of row ${id} was lost or repeated`,
    )
  }
  assert(
    ids.every((id, serial) => id === null || found[serial] === 1),
    'a row was lost',
  )
}

try {
  while (ids.length < rowCount) {
    const serials = Array.from(
      { length: Math.min(BATCH_ROWS, rowCount - ids.length) },
      (_, at) => ids.length + at,
    )
    ids.push(
      ...(await orders.insert(
        serials.map((serial) => ({ serial, price: String(serial), points: serial, views: 0 })),
      )),
    )
  }
  console.error(`loaded ${rowCount} rows`)
  const tasks = [...[insert, update, read].map(repeat), Promise.all([supervise(), supervise()])]
  const results = await Promise.allSettled(tasks.map((task) => task.finally(() => stopping.abort())))
  await restarts
  for (const result of results) if (result.status === 'rejected') throw result.reason
  await verify()
  console.log(`${rowCount} rows migrated once, and no write lost: ${JSON.stringify(counts)}`)
} finally {
  await db.close()
  await cluster.destroy()
}
