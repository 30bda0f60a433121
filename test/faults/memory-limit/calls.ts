/**
 * Sends large calls to nodes whose memory cgroups are filled to the budget. Each kind of call doubles in size until it is refused.
 * Eight callers then send the largest size that was answered, and the largest permitted size. Fails if a node exits, if a call of
 * ordinary size is refused, or on an error that does not name a limit.
 *
 *   node test/faults/memory-limit/calls.ts [--nodes 1] [--limit-mib 512] [--filled DIRECTORY] [--only REGEXP] [--callers 8] [--rows-only]
 *
 * `--filled` keeps the filled data directory for later runs, each of which works on a copy. `--rows-only` omits a gigabyte of
 * keys and documents, and the calls that read them.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { MilvusConnection } from '../../../src/transfer/import/milvus-connection.ts'
import { readEndpointsJson } from '../../integration/holdfast-process.ts'
import { MAIN } from '../../support/cli-main.ts'
import {
  CASES,
  type Caller,
  type Case,
  createCollections,
  fillRows,
  READS_LARGE_VALUES,
  writeLargeValues,
} from './call-cases.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { isAnswered, runCase } from './run-case.ts'

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '1' },
    'limit-mib': { type: 'string', default: '512' },
    'rows-only': { type: 'boolean', default: false },
    filled: { type: 'string' },
    only: { type: 'string', default: '' },
    callers: { type: 'string', default: '8' },
  },
})
const root = mkdtempSync(join(tmpdir(), 'holdfast-calls-'))
const nodesRoot = join(root, 'nodes')
const filled = values.filled ?? join(root, 'filled')

async function openCaller(cluster: LimitedCluster, number: number): Promise<Caller> {
  const { directory } = cluster.node(number)
  const address = (await readEndpointsJson(directory)).milvus ?? assert.fail()
  return {
    number,
    db: await cluster.connect(number),
    grpc: new MilvusConnection({ address, token: null, database: 'default' }),
    async rest(route, body) {
      const url = `http://${address.host}:${address.port}/v2/vectordb/entities/${route}`
      const response = await fetch(url, { method: 'POST', body })
      const { code, message, data } = (await response.json()) as { code: number; message: string; data: [] }
      if (code !== 0) throw new Error(message)
      return data
    },
    async exportRows(collection) {
      const to = join(root, `export-${number}`)
      await promisify(execFile)(process.execPath, [
        MAIN,
        'export',
        'table',
        collection,
        '--to',
        to,
        '--data-dir',
        directory,
      ])
      rmSync(to, { recursive: true })
    },
  }
}

async function untilIndexed(cluster: LimitedCluster, { db, grpc }: Caller): Promise<void> {
  for (const name of ['nested', 'documents']) await db.tables.get(name).count()
  const request = { collection_name: 'rows' }
  await cluster.until('the rows are loaded and indexed', async () => {
    const { progress } = await grpc.retry<{ progress: string }>('GetLoadingProgress', request)
    const reply = await grpc.retry<{ index_descriptions: { pending_index_rows: string }[] }>(
      'DescribeIndex',
      request,
    )
    return (
      Number(progress) === 100 &&
      reply.index_descriptions.every((index) => Number(index.pending_index_rows) === 0)
    )
  })
}

async function fill(cluster: LimitedCluster, caller: Caller): Promise<void> {
  await untilIndexed(cluster, caller)
  await isAnswered(fillRows(caller))
  await untilIndexed(cluster, caller)
  const { usedBytes = 0, budgetBytes = 0 } = (await cluster.status()).storage.collectionMemory ?? {}
  const count = await caller.db.tables.get('rows').count()
  console.log(
    `${count} rows; ${Math.round(usedBytes / MIB)} MiB used of a budget of ${Math.round(budgetBytes / MIB)}`,
  )
}

async function withCluster(
  count: number,
  use: (cluster: LimitedCluster, callers: [Caller, ...Caller[]]) => Promise<void>,
): Promise<void> {
  const cluster = new LimitedCluster(nodesRoot, count, Number(values['limit-mib']))
  try {
    await cluster.start()
    const callers = await Promise.all(
      Array.from({ length: Number(values.callers) }, (_, number) => openCaller(cluster, number)),
    )
    await cluster.survive(use(cluster, callers as [Caller]))
    for (const { db, grpc } of callers) {
      grpc.close()
      await db.close()
    }
    await cluster.node().terminate()
  } finally {
    await cluster.close()
  }
}

try {
  if (!existsSync(filled)) {
    await withCluster(1, async (cluster, [caller]) => {
      await createCollections(caller)
      if (!values['rows-only']) await writeLargeValues(caller)
      await fill(cluster, caller)
    })
    // A restart empties the caches, after which more rows fit.
    await withCluster(1, (cluster, [caller]) => fill(cluster, caller))
    cpSync(join(nodesRoot, 'n1'), filled, { recursive: true })
  }
  const remaining = Object.keys(CASES).filter(
    (name) => new RegExp(values.only).test(name) && !(values['rows-only'] && READS_LARGE_VALUES.test(name)),
  )
  const failed: unknown[] = []
  while (remaining.length > 0) {
    rmSync(nodesRoot, { recursive: true, force: true })
    cpSync(filled, join(nodesRoot, 'n1'), { recursive: true })
    await withCluster(Number(values.nodes), async (cluster, callers) => {
      for (const caller of callers.slice(0, cluster.nodes.length)) await untilIndexed(cluster, caller)
      for (const name of remaining.slice()) {
        console.log(`${Math.round(performance.now() / 1_000)} s, ${name}`)
        await cluster.survive(runCase(() => cluster.usedBytes(), callers, CASES[name] as Case))
        remaining.shift()
      }
    }).catch((error: unknown) => {
      console.log(`FAILED: ${String(error)}`)
      failed.push(remaining.shift())
    })
  }
  assert.deepEqual(failed, [])
  console.log('passed with no OOM kill')
} finally {
  rmSync(root, { recursive: true, force: true })
}
