/**
 * Counts the elections that large writes cause on an idle three-node cluster with default options, then measures
 * failover on the same cluster. Exits with 1 if a write fails or causes an election.
 *
 *   node bench/keys/large-writes.ts [--megabytes 60] [--keys 100000] [--rounds 1] [--failovers 3] [--logs]
 */
import { loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import type { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { DATA_GROUP, type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { milvusAddress, succeeded } from '../../test/integration/milvus-client.ts'
import { send } from '../load/send-pipeline.ts'

const DIMENSION = 768
/** Flushes and WAL compaction follow a write; the elections that they cause count too. */
const SETTLE_MS = 3_000
const POLL_MS = 5

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '60' },
    keys: { type: 'string', default: '100000' },
    rounds: { type: 'string', default: '1' },
    failovers: { type: 'string', default: '3' },
    logs: { type: 'boolean', default: false },
  },
})
const bytes = Number(values.megabytes) * 1e6

type Write = (node: NodeProcess, name: string) => Promise<void>

const WRITES: Readonly<Record<string, Write>> = {
  [`SET of ${values.megabytes} MB`]: (node, name) => command(node, ['SET', name, 'x'.repeat(bytes)]),
  [`MSET of ${values.keys} keys`]: (node, name) => {
    const pairs = Array.from({ length: Number(values.keys) }, (_, at) => [`${name}:${at}`, 'value'])
    return command(node, ['MSET', ...pairs.flat()])
  },
  [`insert of ${values.megabytes} MB`]: insert,
}

async function command(node: NodeProcess, words: readonly string[]): Promise<void> {
  const { error } = await send(node.redis, [words])
  if (error !== null) throw new Error(error)
}

async function insert(node: NodeProcess, collection_name: string): Promise<void> {
  const address = await milvusAddress(node.directory)
  const client = new MilvusClient({ address, logLevel: 'error', timeout: '120s', maxRetries: 0 })
  try {
    const fields = [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      { name: 'vector', data_type: DataType.FloatVector, dim: DIMENSION },
    ]
    await succeeded(client.createCollection({ collection_name, fields }))
    const vector = Array.from({ length: DIMENSION }, Math.random)
    const data = Array.from({ length: bytes / (4 * DIMENSION) }, (_, id) => ({ id, vector }))
    await succeeded(client.insert({ collection_name, data }))
  } finally {
    await client.closeConnection()
  }
}

/** Every election increases the term of its group. */
async function sumOfTerms(cluster: RealCluster): Promise<number> {
  for (;;) {
    await cluster.untilSettled()
    const status = await cluster.status(await cluster.leader())
    if (status !== null) return status.groups.reduce((sum, { term }) => sum + term, 0)
  }
}

async function findRoles(cluster: RealCluster): Promise<Record<'leader' | 'follower', NodeProcess>> {
  const leader = await cluster.leader()
  return { leader, follower: cluster.nodes.find((node) => node !== leader) as NodeProcess }
}

async function measureWrites(cluster: RealCluster, round: number): Promise<void> {
  for (const [what, write] of Object.entries(WRITES)) {
    for (const role of ['leader', 'follower'] as const) {
      const before = await sumOfTerms(cluster)
      const node = (await findRoles(cluster))[role]
      const beginMs = performance.now()
      const failure = await write(node, `${what.split(' ')[0]}_${role}_${round}`).then(() => null, String)
      const outcome = failure ?? `written in ${Math.round(performance.now() - beginMs)} ms`
      await sleep(SETTLE_MS)
      const elections = (await sumOfTerms(cluster)) - before
      if (elections > 0 || failure !== null) process.exitCode = 1
      console.log(`${what} through the ${role}: ${elections} elections, ${outcome}`)
    }
  }
}

/** From the signal until a follower reports another leader. */
async function measureFailoverMs(cluster: RealCluster, signal: 'SIGSTOP' | 'SIGKILL'): Promise<number> {
  await cluster.untilSettled()
  await sleep(SETTLE_MS)
  const { leader, follower } = await findRoles(cluster)
  const beginMs = performance.now()
  leader.signal(signal)
  for (let current = leader.id; current === leader.id; await sleep(POLL_MS)) {
    const status = await cluster.status(follower)
    current = status?.groups.find(({ gid }) => gid === DATA_GROUP)?.leader ?? leader.id
  }
  const elapsedMs = Math.round(performance.now() - beginMs)
  if (signal === 'SIGSTOP') leader.signal('SIGCONT')
  else await leader.exited.then(() => leader.start())
  return elapsedMs
}

const cluster = await startCluster({ nodes: 3 })
try {
  await sleep(SETTLE_MS)
  for (let round = 0; round < Number(values.rounds); round++) await measureWrites(cluster, round)
  for (const signal of ['SIGSTOP', 'SIGKILL'] as const) {
    const times: number[] = []
    while (times.length < Number(values.failovers)) times.push(await measureFailoverMs(cluster, signal))
    if (times.length > 0) console.log(`failover after ${signal}: ${times.join(', ')} ms`)
  }
} finally {
  if (values.logs) console.log(cluster.logs())
  console.log(`load average ${loadavg()[0]?.toFixed(1)}`)
  await cluster.destroy()
}
