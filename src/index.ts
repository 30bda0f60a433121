/** The library: `import { connect, open } from 'holdfast'`. See docs/guide/library.md. */

import type { ConnectOptions, Database, OpenOptions } from './api/api.ts'
import { HoldfastError } from './api/holdfast-error.ts'
import { guardExit, nativeCall } from './env-node/exit-gate.ts'
import { openDatabase } from './library/database.ts'
import { findPlatformProblem } from './runtime/platform-check.js'

export type {
  Argument,
  BackupInfo,
  BackupOptions,
  Collection,
  CollectionOptions,
  Collections,
  CommandOptions,
  CommandReply,
  ConnectOptions,
  Database,
  Endpoint,
  Endpoints,
  Filter,
  Hit,
  HybridSearchOptions,
  Id,
  KeyReplies,
  Keys,
  LogEntry,
  Message,
  OpenOptions,
  QueryOptions,
  RestoreFrom,
  RestoreOptions,
  Row,
  SearchOptions,
  SearchQuery,
  SetOptions,
  Snapshots,
  SubscribeOptions,
  Subscription,
  TlsOptions,
  Vector,
} from './api/api.ts'
export type { AtomicOperation, CommitResult, Revision } from './api/atomic-types.ts'
export type {
  Job,
  JobInfo,
  JobOptions,
  JobState,
  Queue,
  QueueStats,
  Queues,
  QueueWorker,
  ScheduleInfo,
  ScheduleOptions,
  WorkOptions,
} from './api/queue-types.ts'
export type {
  ExplainOptions,
  FieldType,
  Json,
  NewRowOf,
  OrderBy,
  RowOf,
  TypedCollection,
  TypedOptions,
} from './api/schema-types.ts'
export type { Explanation } from './api/value-types.ts'
export type {
  GarbageReport,
  RestoreInfo,
  SnapshotDetails,
  SnapshotInfo,
} from './server/vector/collections/snapshots/snapshot-info.ts'
export { HoldfastError }

// Install the exit guard on import rather than in open(), so that the main thread also protects databases that its worker threads
// open.
guardExit()

/** Opens a data directory, creating it if necessary, and resolves when the database accepts requests. */
export async function open(options: OpenOptions): Promise<Database> {
  const problem = nativeCall(findPlatformProblem)
  if (problem !== null) throw new HoldfastError({ code: 'unsupportedPlatform', message: problem })
  return openDatabase(options)
}

/** Connects to a server or cluster at `holdfast[s]://user:password@host:port,host:port/database`. Loads no native module. */
export async function connect(url: string, options: ConnectOptions = {}): Promise<Database> {
  const { connectDatabase } = await import('./library/remote/connect.ts')
  return connectDatabase(url, options)
}
