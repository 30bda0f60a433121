/** Starts the compared stores on this host, and describes the durability of an acknowledged write in each. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fence, LoadTest } from '../../src/drills/bench/resp-requests.ts'
import {
  type RunningRedis,
  redisServerMissing,
  startRedisServer,
} from '../../test/compatibility/differential/redis-server.ts'
import { startPeer } from '../../test/compatibility/redis-libraries/peer-servers.ts'
import { startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { etcdMissing, startEtcd } from './etcd-server.ts'

type Address = { readonly host: string; readonly port: number }

export type Subject = {
  readonly name: SubjectName
  readonly protocol: 'redis' | 'etcd'
  readonly tests: readonly LoadTest[]
  /** The process IDs of all its servers. */
  readonly pids: readonly number[]
  /** Sent after each batch of writes. */
  readonly fence?: Fence
  /** For a cluster that is suspended while others are measured: resolves when it is ready again. */
  readonly settle?: () => Promise<void>
  /** The target of the load. It is looked up before each load, because the leader can change. */
  address(): Promise<Address>
}

/** In the order of the tables. */
const SUBJECTS = {
  'redis-memory': 'redis-server, no persistence: in memory only',
  'redis-always': 'redis-server, `appendfsync always`: on one disk',
  'redis-wait-1':
    'redis-server with two replicas, all `appendfsync always`, `WAIT 1` after each batch of writes: on one disk and in memory on a replica; a failover may still lose it',
  kvrocks: 'Kvrocks with a synced WAL and 64 workers: on one disk',
  'etcd-1': 'etcd, one member, default settings: on one disk; reads are linearizable',
  'etcd-3': 'etcd, three members, through the leader: on two of three disks; reads are linearizable',
  'holdfast-1': 'Holdfast, one node: on one disk; reads are linearizable',
  'holdfast-3': 'Holdfast, three nodes, through the leader: on two of three disks; reads are linearizable',
  'holdfast-3-follower': 'the same three nodes through a follower: the same guarantee',
} as const satisfies Readonly<Record<string, string>>

export type SubjectName = keyof typeof SUBJECTS
export const SUBJECT_NAMES = Object.keys(SUBJECTS) as readonly SubjectName[]

const REDIS_TESTS = ['set', 'get', 'incr', 'hset'] as const
const ETCD_TESTS = ['set', 'get'] as const
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always', '--repl-diskless-sync-delay', '0']
const REPLICAS = 2
const REPLICAS_MS_MAX = 30_000
const POLL_MS = 100
/** If WAIT returns before a replica has the write, the load fails instead of looking fast. */
const WAIT_FOR_ONE: Fence = { words: ['WAIT', '1', '10000'], atLeast: 1 }

type Started = { readonly subjects: readonly Subject[]; readonly stop: () => Promise<void> }
type Starter = { readonly names: readonly SubjectName[]; readonly start: () => Promise<Started> }

const STARTERS: readonly Starter[] = [
  { names: ['redis-memory'], start: async () => singleServer('redis-memory', await startRedisServer()) },
  {
    names: ['redis-always'],
    start: async () => singleServer('redis-always', await startRedisServer(DURABLE)),
  },
  { names: ['redis-wait-1'], start: startReplicatedRedis },
  { names: ['kvrocks'], start: async () => singleServer('kvrocks', await startKvrocks()) },
  { names: ['etcd-1'], start: () => startOneEtcd('etcd-1', 1) },
  { names: ['etcd-3'], start: () => startOneEtcd('etcd-3', 3) },
  { names: ['holdfast-1'], start: () => startNodes('holdfast-1', 1) },
  { names: ['holdfast-3', 'holdfast-3-follower'], start: () => startNodes('holdfast-3', 3) },
]

export async function startSubjects(wanted: readonly SubjectName[]): Promise<Started> {
  const started: Started[] = []
  const stop = async (): Promise<void> => {
    for (const each of started) await each.stop()
  }
  try {
    for (const { names, start } of STARTERS) {
      if (!names.some((name) => wanted.includes(name))) continue
      const missing = names.some((name) => name.startsWith('redis-'))
        ? redisServerMissing()
        : names.some((name) => name.startsWith('etcd-'))
          ? etcdMissing()
          : undefined
      if (missing !== undefined)
        throw new Error(`${names.join(', ')} ${missing}; select other subjects with --only`)
      started.push(await start())
    }
  } catch (error) {
    await stop()
    throw error
  }
  const subjects = started.flatMap((each) => each.subjects).filter(({ name }) => wanted.includes(name))
  return { subjects, stop }
}

/** A worker blocks during a sync, so the default of 8 workers would limit group commit to 8 writes. */
function startKvrocks(): Promise<RunningRedis> {
  return startPeer('kvrocks', { 'rocksdb.write_options.sync': 'yes', workers: '64' })
}

function singleServer(name: SubjectName, server: RunningRedis): Started {
  const subject: Subject = {
    name,
    protocol: 'redis',
    tests: REDIS_TESTS,
    pids: [server.pid],
    address: () => Promise.resolve(server.endpoint),
  }
  return { subjects: [subject], stop: () => server.stop() }
}

async function startReplicatedRedis(): Promise<Started> {
  const servers = [await startRedisServer(DURABLE)]
  const stop = async (): Promise<void> => {
    for (const server of servers) await server.stop()
  }
  const [primary] = servers
  assert(primary !== undefined)
  const { host, port } = primary.endpoint
  try {
    for (let replica = 0; replica < REPLICAS; replica++)
      servers.push(await startRedisServer([...DURABLE, '--replicaof', host, String(port)]))
    await untilReplicated(port)
  } catch (error) {
    await stop()
    throw error
  }
  const subject: Subject = {
    name: 'redis-wait-1',
    protocol: 'redis',
    tests: REDIS_TESTS,
    pids: servers.map(({ pid }) => pid),
    fence: WAIT_FOR_ONE,
    address: () => Promise.resolve(primary.endpoint),
  }
  return { subjects: [subject], stop }
}

async function untilReplicated(port: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < REPLICAS_MS_MAX; waitedMs += POLL_MS) {
    const text = execFileSync('redis-cli', ['-p', String(port), 'info', 'replication'], { encoding: 'utf8' })
    if ([...text.matchAll(/^slave\d+:.*state=online/gm)].length === REPLICAS) return
    await sleep(POLL_MS)
  }
  throw new Error(`redis-server has no ${REPLICAS} replicas after ${REPLICAS_MS_MAX} ms`)
}

async function startOneEtcd(name: SubjectName, count: 1 | 3): Promise<Started> {
  const etcd = await startEtcd(count)
  const { pids } = etcd
  const address = (): Promise<Address> => etcd.leader()
  const single: Subject = { name, protocol: 'etcd', tests: ETCD_TESTS, pids, address }
  const subject = count === 1 ? single : { ...single, settle: async () => void (await etcd.leader()) }
  return { subjects: [subject], stop: () => etcd.stop() }
}

async function startNodes(name: SubjectName, nodes: 1 | 3): Promise<Started> {
  const cluster = await startCluster({ nodes })
  const throughLeader: Subject = {
    name,
    protocol: 'redis',
    tests: REDIS_TESTS,
    pids: cluster.nodes.map(({ pid }) => pid),
    address: async () => (await cluster.leader()).redis,
    ...(nodes === 1 ? {} : { settle: () => cluster.untilSettled() }),
  }
  const follower = async (): Promise<Address> => {
    const leader = await cluster.leader()
    const found = cluster.nodes.find((node) => node !== leader)
    return found?.redis ?? assert.fail('the three-node cluster has no follower')
  }
  const throughFollower: Subject = { ...throughLeader, name: 'holdfast-3-follower', address: follower }
  return {
    subjects: name === 'holdfast-3' ? [throughLeader, throughFollower] : [throughLeader],
    stop: () => cluster.destroy(),
  }
}
