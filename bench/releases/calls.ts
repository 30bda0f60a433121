/** Runs ordinary calls through the `open()` of one checkout, and prints a line of JSON for each kind. Every result is checked. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import type * as Library from '../../src/index.ts'

export type CallFigures = {
  readonly name: string
  readonly cpuMs: number
  readonly descriptors: number
  readonly refusals: number
}

const ROWS = 20_000
const BATCH_ROWS = 500
const TENANTS = 100
const ATTEMPTS_MAX = 20

const [checkout = '', dataDir = ''] = process.argv.slice(2)
const { open, increment } = (await import(
  pathToFileURL(join(checkout, 'src/index.ts')).href
)) as typeof Library
const db = await open({ dataDir, onLog: () => {} })
const range = (length: number, from = 0): number[] => Array.from({ length }, (_, at) => from + at)
const textOf = (bytes: number): string => randomBytes(bytes / 2).toString('hex')
const vectorOf = (id: number): number[] => range(64).map((at) => Math.sin(id * (at + 1)))
const tenantOf = (id: number): string => `t${id % TENANTS}`

function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

/** Background work, such as indexing, counts towards the calls that caused it. */
async function untilIdle(): Promise<void> {
  for (let lastMs = 0; cpuMs() - lastMs > 15; await sleep(150)) lastMs = cpuMs()
}

/** Repeats a refused call, because later calls need its writes. */
async function measure(name: string, count: number, call: (at: number) => Promise<unknown>): Promise<void> {
  const startMs = cpuMs()
  let refusals = 0
  for (let [at, attempt] = [0, 1]; at < count; attempt++) {
    try {
      await call(at)
      at += 1
      attempt = 0
    } catch (error) {
      if ((error as Library.HoldfastError).code !== 'memoryExhausted' || attempt === ATTEMPTS_MAX) throw error
      refusals += 1
      await sleep(250)
    }
  }
  await untilIdle()
  const descriptors = readdirSync('/proc/self/fd').length
  console.log(
    JSON.stringify({
      name,
      cpuMs: (cpuMs() - startMs) / count,
      descriptors,
      refusals,
    } satisfies CallFigures),
  )
}

async function expectLength(
  result: Promise<{ readonly length: number } | null>,
  length: number,
): Promise<void> {
  assert.equal((await result)?.length, length)
}

await measure('Set a key of 100 bytes', 1_000, (at) => db.keys.set(`small:${at}`, textOf(100)))
await measure('Get a key of 100 bytes', 5_000, (at) => expectLength(db.keys.get(`small:${at % 1_000}`), 100))
await measure('Set a key of 1.2 MB', 20, (at) => db.keys.set(`large:${at}`, textOf(1_200_000)))
await measure('Get a key of 1.2 MB', 40, (at) => expectLength(db.keys.get(`large:${at % 20}`), 1_200_000))
const pages = range(200).map((at) => `page:${at}`)
await measure('Set a key of 100 KB', 200, (at) => db.keys.set(`page:${at}`, textOf(100_000)))
await measure('MGET of 200 of them', 3, () =>
  expectLength(db.keys.command('MGET', ...pages) as Promise<string[]>, 200),
)
await measure('UNLINK of 200 of them', 1, async () =>
  assert.equal(await db.keys.command('UNLINK', ...pages), 200),
)

const queue = db.queues.get('jobs')
await measure('Add a job', 500, (at) => queue.add(at))
await measure('Run 500 jobs', 1, async () => {
  const { promise, resolve } = Promise.withResolvers<void>()
  const worker = queue.work(({ data }) => data === 499 && resolve(), { concurrency: 10 })
  await promise
  await worker.stop()
  assert.equal((await queue.stats()).completed, 500)
})

const schema = { tenant: 'string', email: 'string', balance: 'integer' } as const
const users = await db.collections.create('users', { schema, unique: ['email'], indexes: ['tenant'] })
const userOf = (id: number) => ({ id, tenant: tenantOf(id), email: `${id}@example.com`, balance: 0 })
await measure('Insert 500 rows', ROWS / BATCH_ROWS, (at) =>
  users.insert(range(BATCH_ROWS, at * BATCH_ROWS).map(userOf)),
)
await measure('Insert a row', 500, (at) => users.insert([userOf(ROWS + at)]))
await measure('Get a row', 2_000, (at) => expectLength(users.get([at]), 1))
await measure('Query 20 rows by an index', 1_000, (at) =>
  expectLength(users.query({ where: { tenant: tenantOf(at) }, limit: 20 }), 20),
)
await measure('Count by tenant', 100, () => expectLength(users.countBy('tenant'), TENANTS))
await measure('Update a row', 500, async (at) =>
  assert.equal(await users.update([at], { balance: increment(1) }), 1),
)
await measure('Transfer in a transaction', 300, (at) =>
  db.transaction(async (tx) => {
    const rows = tx.collection(users)
    await expectLength(rows.get([at, at + 1]), 2)
    await rows.update([at], { balance: increment(-1) })
    await rows.update([at + 1], { balance: increment(1) })
  }),
)
await measure('Delete a row', 500, (at) => users.delete([ROWS + at]))

const notes = await db.collections.create('notes', { dimension: 64 })
const noteOf = (id: number) => ({ id, vector: vectorOf(id + 1), tenant: tenantOf(id), body: textOf(1_000) })
await measure('Insert 500 rows of 1 KB without a schema', ROWS / BATCH_ROWS, (at) =>
  notes.insert(range(BATCH_ROWS, at * BATCH_ROWS).map(noteOf)),
)
// The index build starts after a pause in the writes.
await measure('Index them', 1, () => sleep(5_000))
await measure('Search them', 200, (at) => expectLength(notes.search(vectorOf(at + 1)), 10))
await measure('Search with an unindexed filter', 40, (at) =>
  expectLength(notes.search(vectorOf(at + 1), { where: { tenant: tenantOf(at) } }), 10),
)
await measure('Create and read a table with two long values', 50, async (at) => {
  const table = await db.collections.create(`t${at}`, { schema: { left: 'string', right: 'string' } })
  await table.upsert([{ id: 1, left: textOf(300_000), right: textOf(300_000) }])
  await expectLength(table.get([1]), 1)
})
await db.close()
