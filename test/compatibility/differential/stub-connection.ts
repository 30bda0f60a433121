/**
 * A `RedisConnection` without a server or socket. Server state is stubbed, the test ends each event loop turn, and the
 * output is collected.
 */

import { Buffer } from 'node:buffer'
import { createMemoryAccess } from '../../../sim/access/memory-access.ts'
import type { ByteString } from '../../../src/base/bytes.ts'
import { OperationLatencies } from '../../../src/base/operation-latencies.ts'
import { AclLog } from '../../../src/redis/acl/acl-log.ts'
import { mayReadKey } from '../../../src/redis/acl/authorization.ts'
import { isEmptyReply } from '../../../src/redis/blocking-request.ts'
import { ClientPause } from '../../../src/redis/client-pause.ts'
import type { CommandTable, TableEntry } from '../../../src/redis/command-table.ts'
import type { RedisConnection, RedisConnectionOptions } from '../../../src/redis/connection-contract.ts'
import type { ParsedCommand, ParsedTransaction } from '../../../src/redis/data-request.ts'
import { CommandStatistics } from '../../../src/redis/monitoring/command-statistics.ts'
import { Monitors } from '../../../src/redis/monitoring/monitors.ts'
import { createRedisConfiguration } from '../../../src/redis/redis-configuration.ts'
import { createRedisConnection } from '../../../src/redis/redis-connection.ts'
import { createRedisSession, type RedisSession } from '../../../src/redis/redis-session.ts'
import { createRedisCounters, type ServerFacts } from '../../../src/redis/server-facts.ts'
import { Subscriptions } from '../../../src/redis/subscriptions.ts'
import { TrackingTable } from '../../../src/redis/tracking/tracking-table.ts'
import { matchesGlob } from '../../../src/state/keys/keyspace/glob.ts'
import { NIL_ARRAY, type Reply } from '../../../src/state/keys/reply.ts'

export type StubServer = ServerFacts & {
  readonly open: Map<number, RedisSession>
  readonly closedIds: number[]
  nowMs: number
}

const IDENTITY: ServerFacts['identity'] = {
  holdfastVersion: '0.1.0',
  nodeId: 'n1',
  runId: 'a'.repeat(40),
  processId: 1234,
  redisPort: 6379,
  operatingSystem: 'Linux',
  startedAtMonotonicMs: 1000,
}

function localPubSub(subscriptions: Subscriptions): ServerFacts['pubsub'] {
  return {
    startListening: () => null,
    names: (kind, glob) =>
      Promise.resolve(subscriptions.names(kind).filter((name) => matchesGlob(glob, name))),
    counts: (kind, names) => Promise.resolve(names.map((name) => subscriptions.count(kind, name))),
    receivers: {
      refresh: () => null,
      count: ({ channel, isSharded }) => subscriptions.receivers(channel, isSharded),
    },
    shareNotificationFlags: () => {},
  }
}

function localTracking(keysMax: () => number): TrackingTable {
  return new TrackingTable({ keysMax, maySee: mayReadKey, onActive: () => {} })
}

export function createStubServer(table: CommandTable, password: ByteString = ''): StubServer {
  const open = new Map<number, RedisSession>()
  const closedIds: number[] = []
  const subscriptions = new Subscriptions('mymaster')
  const configuration = createRedisConfiguration({
    host: '127.0.0.1',
    port: () => 6379,
    dataDirectory: '/data',
    password,
  })
  const tracking = localTracking(() => configuration.trackingKeysMax)
  return {
    open,
    closedIds,
    nowMs: 5000,
    commands: table,
    configuration,
    access: createMemoryAccess({ password: () => configuration.password }),
    aclLog: new AclLog(() => 1_700_000_000_123),
    secretHex: (bytes) => 'ab'.repeat(bytes),
    identity: IDENTITY,
    counters: createRedisCounters(),
    statistics: new CommandStatistics(
      () => ({ slowerThanUs: 10_000, entriesMax: 128 }),
      () => 1_700_000_000_123,
      new OperationLatencies(),
    ),
    clientPause: new ClientPause(),
    wallMs: () => 1_700_000_000_123,
    monotonicMs() {
      return this.nowMs
    },
    role: () => 'master',
    isLoading: () => false,
    keyspace: () => [{ keys: 3, expiring: 1, expirySumMs: 1_700_000_000_123 }],
    subscriptions,
    pubsub: localPubSub(subscriptions),
    tracking,
    monitors: new Monitors(() => 1_700_000_000_123),
    cpuMicroseconds: () => null,
    usedMemoryBytes: () => 3 * 1024 * 1024,
    residentMemoryBytes: () => 5 * 1024 * 1024,
    peakMemoryBytes: () => 4 * 1024 * 1024,
    connectedReplicas: () => 2,
    certainReplicas: () => 0,
    pauseClients(durationMs, mode) {
      this.clientPause.begin(this.nowMs, this.nowMs + durationMs, mode)
    },
    unpauseClients() {
      this.clientPause.end()
    },
    sessions: () => open.values(),
    closeSession: (id) => {
      closedIds.push(id)
      open.delete(id)
    },
    resumeStorage: () => Promise.resolve(null),
    killScripts: () => false,
    scrubStorage: () => Promise.resolve(null),
    cluster: () => null,
    snapshots: () => Promise.resolve(null),
    diagnose: () => Promise.resolve(null),
    upgrade: () => Promise.resolve(null),
    placement: { change: () => Promise.resolve(null), show: () => Promise.resolve(null) },
    recovery: { plan: () => Promise.resolve(null), start: () => null, status: () => null },
    fenceNotice: () => null,
    holdfastFacts: () => [['groups', 2]],
    backups: { begin: (url, isFull) => (url === null ? 1 : isFull ? 3 : 2), status: () => '{}' },
  }
}

export type Executor = (command: ParsedCommand, respond: (reply: Reply) => void) => void
export type TransactionExecutor = (transaction: ParsedTransaction, respond: (reply: Reply) => void) => void

type StubConnectionOptions = Pick<
  RedisConnectionOptions,
  'maxPipelined' | 'maxOutputBytes' | 'immediateReads' | 'setTimer' | 'workingMemory'
> & {
  readonly transact?: TransactionExecutor
}

export type StubConnection = {
  readonly connection: RedisConnection
  /** Each call of `write`. */
  readonly writes: ByteString[]
  /** `pause`, `resume`, `end`, `destroy`, in order. */
  readonly events: string[]
  /** The bytes that the socket has buffered. */
  bufferedBytes: number
  receive(bytes: ByteString): void
  endTurn(): void
  /** Ends event loop turns until no reply is pending. Needed for commands that wait for promises, such as AUTH. */
  settle(): Promise<void>
  /** Whether a callback is scheduled for the end of this turn or for a later one. */
  readonly isWaiting: boolean
  /** Everything written since the last call. */
  take(): ByteString
}

export function connectStubbed(
  server: StubServer,
  execute: Executor,
  { transact, ...limits }: StubConnectionOptions = {},
): StubConnection {
  const id = server.open.size + server.closedIds.length + 1
  const session = createRedisSession<TableEntry>({
    id,
    remoteAddress: `127.0.0.1:${40_000 + id}`,
    localAddress: '127.0.0.1:6379',
    nowMs: server.monotonicMs(),
    principal: server.access.anonymous,
  })
  server.open.set(id, session)
  let turnEnds: (() => void)[] = []
  const loose: Omit<StubConnection, 'connection'> = {
    writes: [],
    events: [],
    bufferedBytes: 0,
    receive: (bytes) => connection.receive(Buffer.from(bytes, 'latin1')),
    endTurn: () => {
      const due = turnEnds
      turnEnds = []
      for (const run of due) run()
    },
    settle: async () => {
      while (connection.pendingReplies > 0 || loose.isWaiting) {
        await Promise.resolve()
        loose.endTurn()
      }
    },
    get isWaiting() {
      return turnEnds.length > 0
    },
    take: () => loose.writes.splice(0).join(''),
  }
  const connection = createRedisConnection({
    session,
    server,
    table: server.commands as CommandTable,
    execute: (request, respond) => {
      if (request.kind === 'command') execute(request, respond)
      else if (transact !== undefined) transact(request, respond)
      else throw new Error('this test has no transactions')
    },
    // A blocking command runs once, and an empty result is returned as a timeout.
    block: ({ command }, respond) => {
      execute(command, (reply) => turnEnds.push(() => respond(isEmptyReply(reply) ? NIL_ARRAY : reply)))
      return { interrupt: () => {} }
    },
    write: (bytes) => loose.writes.push(bytes),
    bufferedBytes: () => loose.bufferedBytes,
    endOfTurn: (run) => turnEnds.push(run),
    laterTurn: (run) => turnEnds.push(run),
    pauseChanged: (isPaused) => loose.events.push(isPaused ? 'pause' : 'resume'),
    end: () => loose.events.push('end'),
    destroy: () => loose.events.push('destroy'),
    ...limits,
  })
  return Object.assign(loose, { connection })
}
