/** The headline figures: which benchmarks measure them, with which flags, and which of their results each row shows. */
import type { Figure } from '../reports/rounds.ts'
import { HOLDFAST, POSTGRES } from '../runner/benchmark.ts'
import { WITHOUT_INDEX } from '../vectors/tenant-report.ts'

export type Benchmark = {
  readonly title: string
  /** A script in bench/ with its flags. */
  readonly command: string
  /** Further flags for a smoke test. A repeated flag overrides the earlier one. */
  readonly quick: string
  /** The name of the file in which the script saves its results. */
  readonly results: string
}

const QUICK = '--rounds 1 --seconds 0.2'
const KEYS = { quick: '--rounds 1 --seconds 0.5 --keys 2000', results: 'keys' }

/** Together, they take about 14 minutes. Every peer has the same rounds and warm-up as Holdfast. */
export const BENCHMARKS = {
  posts: {
    title: 'Posts',
    command: 'posts/main.ts --seconds 5',
    quick: `${QUICK} --warm-up 24 --posts 500`,
    results: 'posts',
  },
  chat: {
    title: 'Chat turns',
    command: 'request/main.ts --only open,postgres --loads turns,turn --seconds 5',
    quick: `${QUICK} --warm-up 24 --users 32 --busy`,
    results: 'request',
  },
  calls: {
    title: 'Single calls',
    command: 'request/main.ts --only open,postgres,sqlite --loads get,update --rounds 5 --warm-up 9000',
    quick: `${QUICK} --warm-up 24 --users 32 --busy`,
    results: 'request',
  },
  orders: {
    title: 'TPC-C-like transactions',
    command: 'order-entry/main.ts --callers 8 --seconds 5',
    quick: `${QUICK} --warm-up 24 --warehouses 1 --items 500 --customers 30`,
    results: 'order-entry',
  },
  jobs: {
    title: 'Jobs',
    command: 'queues/main.ts --only exactlyOnce,holdfast,bullHoldfast,graphile,boss,bullRedis --seconds 4',
    quick: QUICK,
    results: 'queues',
  },
  keys: {
    title: 'Keys on one node',
    ...KEYS,
    command:
      'keys/main.ts --only holdfast-1,kvrocks,redis-always --tests set,get --pipelines 1 --rounds 3 --seconds 1.5',
  },
  replicated: {
    title: 'Keys on three nodes',
    ...KEYS,
    command: 'keys/main.ts --only holdfast-3,etcd-3 --tests set --pipelines 1 --rounds 3',
  },
  vectors: {
    title: 'Searches',
    command:
      'vectors/main.ts text-50k --only connect,pgvector,library,zvec ' +
      '--scopes all --seconds 0.5 --warm-up 2000 --reuse',
    quick: `${QUICK} --warm-up 10 --rows 1000`,
    results: 'vectors-text-50k',
  },
  tenants: {
    title: 'Searches of one tenant',
    command: 'vectors/tenants.ts text-50k --only library,zvec --percents 1 --forms equality --callers 1',
    quick: `${QUICK} --warm-up 10 --rows 2000`,
    results: 'vectors-tenants-text-50k',
  },
  failover: {
    title: 'Failover',
    command: 'failover/main.ts --kills 8',
    quick: '--kills 1',
    results: 'failover',
  },
} as const satisfies Readonly<Record<string, Benchmark>>

/** `load`, `ours` and the values of `peers` are names in the benchmark's results. */
export type Row = {
  readonly title: string
  readonly benchmark: keyof typeof BENCHMARKS
  readonly load: string
  /** The default is a rate. */
  readonly figure?: Extract<Figure, 'gapMs'>
  readonly ours: string
  /** By their titles. */
  readonly peers: Readonly<Record<string, string>>
  readonly isInReadme?: true
}

const TABLES = { ours: HOLDFAST, peers: { PostgreSQL: POSTGRES } }
const CHAT = { ...TABLES, benchmark: 'chat', ours: 'open()' } as const
const CALLS = {
  benchmark: 'calls',
  ours: 'open()',
  peers: { PostgreSQL: POSTGRES, SQLite: 'SQLite' },
  isInReadme: true,
} as const
const JOBS = { benchmark: 'jobs', load: 'Jobs', peers: { 'BullMQ on Redis': 'BullMQ on Redis' } } as const
const ONE_NODE = {
  benchmark: 'keys',
  ours: 'holdfast-1',
  peers: { Kvrocks: 'kvrocks', Redis: 'redis-always' },
} as const
const TENANTS = { benchmark: 'tenants', load: '1%, equality, one caller', isInReadme: true } as const

export const ROWS = {
  'row-by-id': { ...CALLS, title: 'A row by ID, `open()`, one caller', load: 'Row by id' },
  update: { ...CALLS, title: 'An update of one row, `open()`, one caller', load: 'Update' },
  posts: {
    ...TABLES,
    title: 'Posts and their jobs, `connect()`, 32 callers',
    benchmark: 'posts',
    load: 'Requests',
    isInReadme: true,
  },
  chat: { ...CHAT, title: 'Chat turns, `open()`, 32 callers', load: 'Turn, 32 callers', isInReadme: true },
  'chat-one-caller': { ...CHAT, title: 'Chat turns, `open()`, one caller', load: 'Turn, one caller' },
  orders: { ...TABLES, title: 'TPC-C-like transactions, 8 callers', benchmark: 'orders', load: 'Callers: 8' },
  'jobs-exactly-once': {
    ...JOBS,
    title: 'Exactly-once jobs',
    ours: `${HOLDFAST}, exactly once`,
    isInReadme: true,
  },
  jobs: {
    ...JOBS,
    title: 'At-least-once jobs',
    ours: `${HOLDFAST}, at least once`,
    peers: { ...JOBS.peers, 'Graphile Worker': 'Graphile Worker', 'pg-boss': 'pg-boss, polling' },
  },
  bullmq: { ...JOBS, title: 'BullMQ on Holdfast', ours: 'BullMQ on Holdfast' },
  set: { ...ONE_NODE, title: 'Synced SET, one node', load: 'SET', isInReadme: true },
  get: { ...ONE_NODE, title: 'GET, one node', load: 'GET' },
  'set-replicated': {
    title: 'Synced SET, three nodes',
    benchmark: 'replicated',
    load: 'SET',
    ours: 'holdfast-3',
    peers: { etcd: 'etcd-3' },
  },
  search: {
    title: 'Search of 50,000 embeddings, `open()`',
    benchmark: 'vectors',
    load: 'all',
    ours: 'library',
    peers: { zvec: 'zvec' },
    isInReadme: true,
  },
  'search-indexed': {
    ...TENANTS,
    title: 'That search with a 1% filter on an indexed field',
    ours: `${HOLDFAST} open()`,
    peers: { zvec: 'zvec' },
  },
  'search-unindexed': {
    ...TENANTS,
    title: 'The same filter without an index',
    ours: `${HOLDFAST} open()${WITHOUT_INDEX}`,
    peers: { zvec: `zvec${WITHOUT_INDEX}`, 'zvec with an index': 'zvec' },
  },
  'search-remote': {
    title: 'Search of 50,000 embeddings, `connect()`',
    benchmark: 'vectors',
    load: 'all',
    ours: 'connect',
    peers: { pgvector: 'pgvector' },
  },
  failover: {
    title: 'Pause of writes after `kill -9` of the leader',
    benchmark: 'failover',
    load: 'write',
    figure: 'gapMs',
    ours: 'holdfast',
    peers: { etcd: 'etcd', 'tuned etcd': 'etcd-tuned' },
    isInReadme: true,
  },
} as const satisfies Readonly<Record<string, Row>>

export type RowName = keyof typeof ROWS
export const ROW_NAMES = Object.keys(ROWS) as readonly RowName[]
