/**
 * Races writers on a unique constraint with `ignoreCase` and `where`, and on references, through `connect()` and the Milvus SDK on
 * three nodes, while the leader is killed again and again. No snapshot may show a duplicate or an orphan. A library write may fail
 * only by a rule, or at the deadline of its transaction, which an outage can exceed. A Milvus write may also fail during a kill.
 *
 *   node test/faults/transactions/integrity-drill.ts [--kills 4]
 */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connect, type Database, HoldfastError } from '../../../src/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { milvusAddress } from '../../integration/milvus-client.ts'
import {
  checkIntegrity,
  createIntegrityTables,
  drawMilvusWrite,
  type MilvusWriter,
  ORPHAN_MESSAGE,
  raceForEmail,
  raceForParent,
  writeAtRandom,
} from '../../support/integrity-workload.ts'
import { startCluster } from '../nemesis/real-cluster.ts'

const WRITERS_PER_NODE = 4
/** Each count must grow by this much before the next kill. */
const PROGRESS = 20
const DEADLINE_MS = 120_000

const { values } = parseArgs({ options: { kills: { type: 'string', default: '4' } } })
const kills = numberOption('--kills', values.kills)
const counts = {
  written: 0,
  uniqueViolation: 0,
  foreignKeyViolation: 0,
  snapshots: 0,
  references: 0,
  races: 0,
  milvusWrites: 0,
  milvusViolations: 0,
}
let conflicts = 0
let milvusFailures = 0
const stopping = new AbortController()

const cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
const hosts = cluster.endpoints.map(({ host, port }) => `${host}:${port}`)
const handles = await Promise.all(
  hosts.map((_, at) =>
    connect(`holdfast://${[...hosts.slice(at), ...hosts.slice(0, at)].join()}`, { deadlineMs: DEADLINE_MS }),
  ),
)

const clients = await Promise.all(
  cluster.nodes.map(
    async ({ directory }) =>
      new MilvusClient({ address: await milvusAddress(directory), logLevel: 'silent', maxRetries: 0 }),
  ),
)
const pick = <Item>(items: readonly Item[]): Item => items[randomInt(items.length)] as Item

const milvus: MilvusWriter = async (request) => {
  const [client, collection_name] = [pick(clients), request.table]
  const reply =
    'upsert' in request
      ? client.upsert({ collection_name, data: [request.upsert] })
      : client.delete({ collection_name, filter: request.delete })
  // The SDK rejects if the connection fails, and resolves with a status if the node refuses the write.
  const status = await reply.then(
    (answer) => answer.status,
    () => null,
  )
  if (status?.error_code === 'Success') {
    counts.milvusWrites += 1
    return 'written'
  }
  if (ORPHAN_MESSAGE.test(status?.reason ?? '')) {
    counts.milvusViolations += 1
    return 'foreignKeyViolation'
  }
  milvusFailures += 1
  await sleep(50)
  return 'failed'
}

async function writeWithMilvus(): Promise<void> {
  while (!stopping.signal.aborted) await milvus(drawMilvusWrite(pick))
}

async function write(db: Database): Promise<void> {
  while (!stopping.signal.aborted)
    try {
      const outcome = await writeAtRandom(db, pick)
      counts[outcome as keyof typeof counts] += 1
    } catch (error) {
      if (!(error instanceof HoldfastError && error.code === 'transactionConflict')) throw error
      conflicts += 1
    }
}

async function audit(db: Database): Promise<void> {
  while (!stopping.signal.aborted)
    try {
      const references = await checkIntegrity(db)
      counts.references += references
      counts.snapshots += 1
    } catch (error) {
      // A snapshot ends with the node that holds it.
      if (!(error instanceof HoldfastError && error.code === 'transactionExpired')) throw error
    }
}

async function race(): Promise<void> {
  const allow =
    (code: string) =>
    (error: unknown): void => {
      if (!(error instanceof HoldfastError && error.code === code)) throw error
    }
  while (!stopping.signal.aborted) {
    counts.races += 1
    await Promise.all([
      raceForEmail(handles, counts.races, allow('uniqueViolation')),
      raceForParent(handles, milvus, counts.races, pick, allow('foreignKeyViolation')),
    ])
  }
}

async function killLeaders(): Promise<void> {
  for (let kill = 0; ; kill++) {
    const before = Object.values(counts)
    const hasProgressed = (): boolean =>
      Object.values(counts).every((count, at) => count >= (before[at] as number) + PROGRESS)
    for (
      const endMs = performance.now() + DEADLINE_MS;
      !hasProgressed() && !stopping.signal.aborted;
      await sleep(50)
    )
      assert(performance.now() < endMs, `timed out waiting for progress: ${JSON.stringify(counts)}`)
    if (kill === kills || stopping.signal.aborted) return
    const leader = await cluster.leader()
    await leader.kill()
    await leader.start()
    await cluster.untilSettled()
    console.error(`kill ${kill + 1} of ${kills}: ${JSON.stringify(counts)}`)
  }
}

try {
  await createIntegrityTables(handles[0] as Database)
  const tasks = [
    killLeaders(),
    race(),
    ...clients.map(writeWithMilvus),
    ...handles.flatMap((db) => [audit(db), ...Array.from({ length: WRITERS_PER_NODE }, () => write(db))]),
  ]
  // Every task ends before the cleanup, so that none restarts a node afterwards.
  for (const result of await Promise.allSettled(tasks.map((task) => task.finally(() => stopping.abort()))))
    if (result.status === 'rejected') throw result.reason
  for (const db of handles) await checkIntegrity(db)
  console.log(
    `No duplicate and no orphan through ${kills} leader kills: ${JSON.stringify({ ...counts, conflicts, milvusFailures })}`,
  )
} finally {
  await Promise.all(handles.map((db) => db.close()))
  await Promise.all(clients.map((client) => client.closeConnection()))
  await cluster.destroy()
}
