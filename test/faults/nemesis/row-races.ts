/**
 * `node test/faults/nemesis/row-races.ts [--races N] [--kills K]`: races deletes by filter and partial upserts through
 * different nodes of a real cluster, then kills nodes under autoID inserts. Exit code 1 if a row or an update is lost, or a
 * row is duplicated.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { numberOption } from '../../../tools/number-option.ts'
import { milvusAddress, succeeded } from '../../integration/milvus-client.ts'
import { createPairs, pairRow, readPairs } from '../../integration/pair-collection.ts'
import { startTcpBalancer } from '../../integration/tcp-balancer.ts'
import { type RealCluster, startCluster } from './real-cluster.ts'

const PARALLEL_RACES = 4
const STAGGER_MS_MAX = 10
const WRITERS = 8
const BETWEEN_KILLS_MS = 1_000

export type RaceReport = {
  readonly lostRows: number
  readonly lostUpdates: number
  readonly deletesFirst: number
}

/** Runs `races` races of each kind. Races run in parallel, so each one also sees concurrent writes to unrelated rows. */
export async function raceRows(cluster: RealCluster, races: number): Promise<RaceReport> {
  const clients = await Promise.all(
    cluster.nodes.map(async ({ directory }) => connect(await milvusAddress(directory))),
  )
  const via = (turn: number): MilvusClient => clients[turn % clients.length] as MilvusClient
  const collection_name = 'races'
  const report = { lostRows: 0, lostUpdates: 0, deletesFirst: 0 }
  const race = async (id: number): Promise<void> => {
    const [first, second] = [via(id), via(id + 1 + (id % 2))]
    const stagger = (): Promise<void> => sleep(id % (STAGGER_MS_MAX + 1))
    const put = (client: MilvusClient, value: number): Promise<object> =>
      succeeded(client.upsert({ collection_name, data: [{ id, ...pairRow(value) }] }))
    const patch = (client: MilvusClient, fields: object): Promise<object> =>
      succeeded(client.upsert({ collection_name, partial_update: true, data: [{ id, ...fields }] }))
    await put(first, 0)
    await Promise.all([patch(first, { left: id }), stagger().then(() => patch(second, { right: id }))])
    const [patched] = await readPairs(first, collection_name, `id == ${id}`)
    if (patched?.left !== id || patched.right !== id) report.lostUpdates += 1
    const [deleted] = await Promise.all([
      succeeded(first.delete({ collection_name, filter: `left == ${id} or right == ${id}` })),
      stagger().then(() => put(second, -1)),
    ])
    report.deletesFirst += Number(deleted.delete_cnt)
  }
  try {
    await createPairs(via(0), collection_name, { shards: 2 })
    let next = 1
    await Promise.all(
      Array.from({ length: PARALLEL_RACES }, async () => {
        while (next <= races) await race(next++)
      }),
    )
    return { ...report, lostRows: races - (await readPairs(via(2), collection_name, 'left == -1')).length }
  } finally {
    await Promise.all(clients.map((client) => client.closeConnection()))
  }
}

/** Inserts through a TCP balancer, and kills the node that the client is connected to. */
async function insertUnderKills(
  cluster: RealCluster,
  kills: number,
): Promise<Record<'acknowledged' | 'failed' | 'lost' | 'doubled', number>> {
  let node = await cluster.leader()
  let address = await milvusAddress(node.directory)
  const balancer = await startTcpBalancer(() => address)
  const client = await connect(balancer.address)
  await createPairs(client, 'retries', { shards: 2, autoID: true })
  const acknowledged: number[] = []
  let [sent, killed] = [0, 0]
  const writers = Array.from({ length: WRITERS }, async () => {
    while (killed < kills) {
      const value = sent++
      const [end] = await Promise.allSettled([
        succeeded(client.insert({ collection_name: 'retries', data: [pairRow(value)] })),
      ])
      if (end.status === 'fulfilled') acknowledged.push(value)
    }
  })
  for (; killed < kills; killed++) {
    await sleep(BETWEEN_KILLS_MS)
    const victim = node
    node = cluster.nodes.at(cluster.nodes.indexOf(victim) - 1) ?? victim
    address = await milvusAddress(node.directory)
    await victim.kill()
    await victim.start()
    await cluster.untilSettled()
  }
  await Promise.all(writers)
  const rows = await readPairs(client, 'retries')
  await client.closeConnection()
  balancer.close()
  const stored = new Set(rows.map(({ left }) => left))
  const lost = acknowledged.filter((value) => !stored.has(value)).length
  return {
    acknowledged: acknowledged.length,
    failed: sent - acknowledged.length,
    lost,
    doubled: rows.length - stored.size,
  }
}

async function connect(address: string): Promise<MilvusClient> {
  const client = new MilvusClient({ address, logLevel: 'error' })
  await client.connectPromise
  return client
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: { races: { type: 'string', default: '1000' }, kills: { type: 'string', default: '4' } },
  })
  const [races, kills] = [numberOption('--races', values.races), numberOption('--kills', values.kills)]
  const cluster = await startCluster({ nodes: 3 })
  try {
    const raced = await raceRows(cluster, races)
    process.stdout.write(`${races} races of each kind: ${JSON.stringify(raced)}\n`)
    const inserted = await insertUnderKills(cluster, kills)
    process.stdout.write(`autoID inserts under ${kills} kills: ${JSON.stringify(inserted)}\n`)
    process.exitCode = Math.sign(raced.lostRows + raced.lostUpdates + inserted.lost + inserted.doubled)
  } finally {
    await cluster.destroy()
  }
}
