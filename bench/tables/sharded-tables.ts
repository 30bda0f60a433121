/**
 * One tenant's calls on a sharded table and on an unsharded one with the same rows, through `connect()`. One node hosts one data
 * group, and then four. The two tables alternate, and ratios are taken within a round. The calls come from `--active` of the 200 tenants.
 *
 *   node bench/tables/sharded-tables.ts [--rows 32000] [--callers 32] [--active 200] [--rounds 3] [--seconds 0.5] [--groups 1,4]
 *     [--only REGEXP] [--profile DIRECTORY]
 */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Collection, connect, increment, type Row, type RowKey } from '../../src/index.ts'
import { MAIN } from '../../test/support/cli-main.ts'
import { numberOption } from '../../tools/number-option.ts'
import { temporaryDirectory } from '../application/servers.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { summarize } from '../reports/rounds.ts'
import { BenchNode } from '../vectors/bench-node.ts'

/** `orders` takes the writes, so that the searches of `documents` include no indexing. */
type Tables = {
  readonly orders: Collection
  readonly documents: Collection
  readonly key: (id: number) => RowKey
}
type Call = (tables: Tables, id: number) => Promise<unknown>

const TENANTS = 200
const DIMENSION = 32
const WITH_JOB = 'transaction with a job'
/** The CPU time of such a round includes the next sweep of the outbox. Both tables wait for it. */
const SWEEP_MS = 1_300
const BATCH_ROWS = 2_000

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '32000' },
    callers: { type: 'string', default: '32' },
    active: { type: 'string', default: String(TENANTS) },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '0.5' },
    groups: { type: 'string', default: '1,4' },
    only: { type: 'string', default: '' },
    profile: { type: 'string' },
  },
})
const rowCount = numberOption('--rows', values.rows)
const callers = numberOption('--callers', values.callers)
const activeTenants = numberOption('--active', values.active)
const activeIds = Array.from({ length: rowCount }, (_, id) => id).filter((id) => id % TENANTS < activeTenants)
const rounds = numberOption('--rounds', values.rounds)
const groupCounts = values.groups.split(',').map((text) => numberOption('--groups', text))
const durationMs = Number(values.seconds) * 1_000
assert(durationMs > 0, '--seconds must be a positive number')

const directory = temporaryDirectory()
const node = new BenchNode(directory, values.profile)
await node.start()
const db = await connect(`holdfast://${node.redisAddress}`, { deadlineMs: 120_000 })

const tenantOf = (id: number): { tenant: string } => ({ tenant: `tenant-${id % TENANTS}` })
const orderOf = (id: number): Row => ({ id, total: id, ...tenantOf(id) })
const vectorOf = (id: number): number[] =>
  Array.from({ length: DIMENSION }, (_, at) => Math.sin((id + 1) * (at + 1)))
const textOf = (id: number): string => [7, 31, 127, 509].map((words) => `w${words}x${id % words}`).join(' ')

const CALLS: Readonly<Record<string, Call>> = {
  get: async ({ orders, key }, id) => assert.equal((await orders.get([key(id)])).length, 1),
  'page of 20': ({ orders }, id) =>
    orders.page({ where: tenantOf(id), orderBy: { total: 'desc' }, limit: 20 }),
  'vector search': ({ documents }, id) =>
    documents.search(vectorOf(id), { where: tenantOf(id), fields: ['tenant'] }),
  'text search': ({ documents }, id) =>
    documents.search(textOf(id), { where: tenantOf(id), fields: ['tenant'] }),
  upsert: ({ orders }, id) => orders.upsert([orderOf(id)]),
  update: async ({ orders, key }, id) =>
    assert.equal(await orders.update([key(id)], { total: increment(1) }), 1),
  'atomic commit': ({ orders }, id) =>
    db
      .atomic()
      .upsertRows(orders, [orderOf(id)])
      .commit(),
  transaction: (tables, id) => transact(tables, id, false),
  [WITH_JOB]: (tables, id) => transact(tables, id, true),
}

function transact({ orders, key }: Tables, id: number, hasJob: boolean): Promise<void> {
  return db.transaction(async (tx) => {
    const [row] = await tx.table(orders).get([key(id)])
    await tx.table(orders).update([key(id)], { total: Number(row?.['total']) + 1 })
    if (hasJob) tx.enqueue(orders.name, { id, ...tenantOf(id) })
  })
}

async function load(isSharded: boolean): Promise<Tables> {
  const [prefix, common] = isSharded ? ['sharded', { shardBy: 'tenant' }] : ['plain', {}]
  const [orders, documents] = [db.tables.get(`${prefix}_orders`), db.tables.get(`${prefix}_documents`)]
  await db.tables.create(orders.name, {
    ...common,
    schema: { tenant: 'string', total: 'integer' },
    indexes: [['tenant', 'total']],
  })
  await db.tables.create(documents.name, {
    ...common,
    dimension: DIMENSION,
    analyzer: 'standard',
    schema: { tenant: 'string' },
    indexes: ['tenant'],
  })
  for (let from = 0; from < rowCount; from += BATCH_ROWS) {
    const ids = Array.from({ length: Math.min(BATCH_ROWS, rowCount - from) }, (_, at) => from + at)
    await orders.insert(ids.map(orderOf))
    await documents.insert(ids.map((id) => ({ id, vector: vectorOf(id), text: textOf(id), ...tenantOf(id) })))
  }
  return { orders, documents, key: (id) => (isSharded ? { id, ...tenantOf(id) } : id) }
}

/** Waits up to 15 s for index builds and compactions, whose CPU time would count for the next calls. */
async function settle(): Promise<void> {
  for (let polls = 0, lastUs = 0; polls < 30 && cpuMicroseconds([node.pid]) - lastUs > 50_000; polls++) {
    lastUs = cpuMicroseconds([node.pid])
    await new Promise((resolve) => void setTimeout(resolve, 500))
  }
}

/** The server's CPU time per call. */
async function measureUs(call: Call, tables: Tables): Promise<number> {
  const [startUs, endMs] = [cpuMicroseconds([node.pid]), performance.now() + durationMs]
  let calls = 0
  const loop = async (): Promise<void> => {
    for (; performance.now() < endMs; calls++)
      await call(tables, activeIds[Math.floor(Math.random() * activeIds.length)] as number)
  }
  await Promise.all(Array.from({ length: callers }, loop))
  if (call === CALLS[WITH_JOB]) await new Promise((resolve) => void setTimeout(resolve, SWEEP_MS))
  return (cpuMicroseconds([node.pid]) - startUs) / calls
}

function cluster(command: string): void {
  execFileSync(
    process.execPath,
    [MAIN, 'cluster', command, '--wait', '--data-dir', join(directory, 'holdfast')],
    { stdio: 'pipe' },
  )
}

try {
  const [sharded, plain] = [await load(true), await load(false)]
  // As in an application with untagged transactions, the key slots and the unsharded tables stay in one group.
  await db.atomic().set('a', 1).set('b', 1).commit()
  console.log('| Groups | Call | Server CPU time, sharded / unsharded (µs) | Ratio |\n|---|---|---|---|')
  let groups = 1
  for (const wanted of groupCounts) {
    for (; groups < wanted; groups++) cluster('add-group')
    if (groups > 1) cluster('rebalance')
    await settle()
    for (const [name, call] of Object.entries(CALLS)) {
      if (!new RegExp(values.only).test(name)) continue
      const pairs: [number, number][] = []
      for (let round = 0; round <= rounds; round++)
        pairs.push([await measureUs(call, sharded), await measureUs(call, plain)])
      // The first round warms up.
      pairs.shift()
      const costs = ([0, 1] as const).map((side) =>
        summarize(pairs.map((pair) => pair[side])).median.toFixed(0),
      )
      const { median, min, max } = summarize(pairs.map(([left, right]) => left / right))
      console.log(
        `| ${groups} | ${name} | ${costs.join(' / ')} | ${median.toFixed(2)}× (${min.toFixed(2)}–${max.toFixed(2)}) |`,
      )
    }
  }
  assert.equal(await sharded.orders.count(), rowCount)
} finally {
  await db.close()
  await node.stop()
}
