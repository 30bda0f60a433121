/** `holdfast/connect`: the library without `open()`. It imports no server code and locates no file, so it can be bundled. */

import type { ConnectOptions, Database } from './api/api.ts'
import type { AnyModule } from './api/procedure-types.ts'

export type {
  Aggregate,
  AggregateOptions,
  Aggregates,
  DatePeriod,
  GroupOrder,
} from './api/aggregate-types.ts'
export type { SchemaChanges } from './api/alter-types.ts'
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
  Health,
  HealthProblem,
  Hit,
  HybridSearchOptions,
  Id,
  KeyReplies,
  Keys,
  LogEntry,
  Message,
  OpenOptions,
  QueryOptions,
  ReadOnlyTransaction,
  ReadOptions,
  Reference,
  ReplaceOptions,
  RestoreFrom,
  RestoreOptions,
  Row,
  RowKey,
  SearchOptions,
  SearchQuery,
  SetOptions,
  Snapshots,
  SubscribeOptions,
  Subscription,
  TlsOptions,
  TraceContext,
  Transaction,
  Unique,
  UniqueOptions,
  Vector,
} from './api/api.ts'
export type { AtomicOperation, CommitResult, Revision } from './api/atomic-types.ts'
export { HoldfastError } from './api/holdfast-error.ts'
export { type Increment, increment } from './api/increment.ts'
export { json, optionalJson } from './api/json-fields.ts'
export type {
  MigrateOptions,
  Migration,
  MigrationProgress,
  MigrationStep,
  RebuildOptions,
  RowProgress,
  RowTransform,
  StepTransactionOptions,
} from './api/migration-types.ts'
export type { OneRowCalls } from './api/one-row-types.ts'
export {
  and,
  arrayContains,
  arrayOverlaps,
  between,
  type CaseOptions,
  type Combination,
  type Comparison,
  contains,
  endsWith,
  eq,
  every,
  gt,
  gte,
  inArray,
  is,
  isNot,
  isNotNull,
  isNull,
  lt,
  lte,
  ne,
  none,
  not,
  notInArray,
  type Operator,
  or,
  type RelationTest,
  some,
  startsWith,
} from './api/operators.ts'
export type {
  Procedure,
  ProcedureCallOptions,
  ProcedureOptions,
  Procedures,
  ProcedureTables,
  ProcedureTransaction,
} from './api/procedure-types.ts'
export type {
  BatchOptions,
  BatchProgress,
  Job,
  JobInfo,
  JobOptions,
  JobState,
  Queue,
  QueueOptions,
  QueueSettings,
  QueueStats,
  Queues,
  QueueWorker,
  ScheduleInfo,
  ScheduleOptions,
  WorkOptions,
} from './api/queue-types.ts'
export type {
  DeclaresRelations,
  RelatedOrderBy,
  RelatedReads,
  RelatedTable,
  RelatedWhere,
  RelatedWrites,
  Relations,
  With,
} from './api/relation-types.ts'
export type { RuleOptions, Validator } from './api/rule-types.ts'
export type {
  ExplainOptions,
  FieldType,
  Indexes,
  Json,
  JsonField,
  NewRowOf,
  OrderBy,
  PageOptions,
  RowCondition,
  RowOf,
  RowPage,
  ShardedCollection,
  ShardedOptions,
  TableOptions,
  TypedCollection,
  TypedOptions,
  WithTextDates,
} from './api/schema-types.ts'
export type {
  ReadOnlyCollection,
  TransactionCollection,
  TransactionCommands,
  TransactionKeys,
  TransactionOptions,
} from './api/transaction-types.ts'
export type { Explanation } from './api/value-types.ts'
export type { FieldCondition, FieldValues, GroupCount, Matching, Where } from './api/where-types.ts'
export type {
  Changes,
  InsertOptions,
  LimitOptions,
  Returning,
  UpsertOptions,
  UpsertUpdate,
  WriteOptions,
} from './api/write-types.ts'
export { procedure } from './library/procedures/procedure.ts'
export type {
  GarbageReport,
  RestoreInfo,
  SnapshotDetails,
  SnapshotInfo,
} from './server/tables/call/snapshot-info.ts'

/**
 * Connects to a server or cluster at `holdfast[s]://[user:password@]host[:port][,host[:port]...][/database]`.
 *
 * The hosts are nodes or load balancers of one cluster, and the port defaults to 6379. `:password@` uses the node's
 * password; percent-encode special characters. `database` holds the tables and snapshots (default: `default`).
 * `holdfasts://` uses TLS and verifies every host.
 *
 * @example
 * const db = await connect('holdfast://app:secret@db1,db2,db3')
 * @throws `parameterInvalid` for a bad URL or option; `WRONGPASS` for wrong credentials; `deadlineExceeded` if no host
 * answers.
 */
export async function connect<Module = AnyModule>(
  url: string,
  options: ConnectOptions = {},
): Promise<Database<Module>> {
  const { connectDatabase } = await import('./library/remote/connect.ts')
  return connectDatabase(url, options)
}
