/**
 * The cluster version that introduced each feature. Below it, a node neither proposes nor sends the feature, and a state machine
 * gives the earlier result. A released row never changes: WAL replay depends on it.
 */
export const FEATURE_VERSIONS = {
  /** Writes carry the gateway's value size limit. At version 1, each replica applies its own. */
  valueLimit: 2,
  /** Guarded row writes, and the cancellation of remote reads. */
  guardedWrites: 2,
  /** Nodes report their free disk space to each other. */
  peerSpace: 2,

  /** The replicated record of users and roles. */
  access: 3,
  /** Lists, sets, sorted sets, streams and inline hashes. */
  aggregates: 3,
  /** Replica moves, zones and gateway-only nodes. */
  balancing: 3,
  /** An eRaft join may choose the group's number. */
  chosenGroupNumber: 3,
  /** Expiry times beyond the supported range are clamped. */
  expiryClamp: 3,
  /** Redis databases 1 to 15, and the expiry counters. */
  databases: 3,
  /** The catalog stores altered hints of a field. */
  fieldHints: 3,
  /** Analyzers, BM25 functions and sparse vector search. */
  fullText: 3,
  /** Lua scripts. */
  scripts: 3,
  /** Exact row counts of shards that are not loaded. */
  storedCounts: 3,

  /** Every node retains and serves its log for the archiver. */
  archive: 4,
  /** Keys and rows in one log entry. */
  atomicCommits: 4,
  /** A grant follows its object through a rename and ends with it; catalog changes name a collection ID. */
  boundGrants: 4,
  /** Hash field expiry. */
  fieldExpiry: 4,
  /** The arity error of FUNCTION FLUSH. Sessions store error replies, so earlier entries replay with the earlier text. */
  flushArity: 4,
  /** Geospatial commands. */
  geo: 4,
  /** The placement of collections by hash tag. */
  hashTags: 4,
  /** One index per path of a JSON field. */
  jsonPathIndexes: 4,
  /** Transactions above 16,384 commands, and the execution of large commands in parts. */
  largeCommands: 4,
  /** A node that supports this version answers SENTINEL and ROLE. */
  sentinel: 4,
  /** Key lookups in shards that are not loaded. */
  storedLookup: 4,

  /** Catalog format 2: one record per collection, and more than 4,096 collections. */
  catalogEntries: 5,
  /** The record of the backup history. */
  backupHistory: 5,
  /** Analyzer revision 2. */
  languages: 5,
  /** Receipts of catalog changes, shard fences, and the name changes that only the library proposes. */
  nameChanges: 5,
  /** Groups enforce the order of an ordered session. Before, it is an ordinary session. */
  orderedSessions: 5,
  /** A logged SCAN or KEYS reads only the slot of its pattern. */
  patternSlot: 5,
  /** Job queues. */
  queues: 5,
  /** The write guard `reportsReservation`. */
  reservationReport: 5,
  /** Collections without a vector field. */
  scalarCollections: 5,
  /** The write guard `returnsSequence`. */
  sequenceResult: 5,
  /** Field and function names beyond ASCII, which an older node cannot decode. */
  unicodeNames: 5,
  /** Compound indexes, and queries that continue after a cursor. */
  compoundIndexes: 6,
  /** Analyzer revision 3. */
  correctedAnalyzers: 6,
  /** Shard reads with grouped counts, and the negated and case-insensitive conditions of `where`. */
  typedFilters: 6,
  /** Queue limits, groups, batches, crash isolation, and job IDs that are unique across queues. */
  queueControls: 6,
  /** Bytes fields, and string fields with a limit above 64 KiB. */
  largeValues: 6,
  /** Constraints in the catalog, and the write guards of transactions, constraints and generated keys. */
  transactions: 6,
  /** The catalog marks added fields, so that they do not change the tag of a retried write. */
  addedFields: 6,
  /** Log entries that carry a memory limit for their commands. */
  memoryLimit: 6,
  /** Shard reads with sums, minimums and maximums. */
  rowAggregates: 7,
  /** Shard reads that name the snapshot of a read-only transaction. */
  readSnapshots: 7,

  /** A final job keeps its batch's place in the queue, and its counts follow the retries of failed jobs. */
  batchOrder: 7,
  /** Staged writes, read guards and groups of transactions, which every gateway must accept. */
  stagedWrites: 7,
  /** Maintenance, slot imports and the removal of a dropped shard read at most about 4 MiB per command. */
  smallBatches: 7,
  /** Peer requests for the state of views and of copied records, and shard reads that need a warm view. */
  warmViews: 7,
  /** Changes to the fields of a collection, the library's defaults, and merges that erase dropped fields. */
  schemaChanges: 7,
  /** Slots above the key slots, which hold the shards of sharded tables. */
  buckets: 7,
  /** A restored collection records its source. */
  restoredFrom: 7,
  /** The write guards `claim` and `narrowed`. */
  claims: 7,
  /** The record of cross-slot calls, and the watermark of ordered sessions in a group that has moved slots. */
  pinnedKeySlots: 7,
  /** Staging collections and frozen shards. */
  rebuilds: 7,

  /** Peer requests that pause a leader's proposals for a consistent cut. */
  consistentCuts: 8,
  /** The digests of the statement executor, read guards without their predicates, and batches of reads. */
  executor: 8,
  /** Upserts by a unique constraint. Any gateway may receive the retry of one. */
  upsertBy: 8,
  /** The outbox of buckets, and groups of commits that are ordered in several buckets. */
  outbox: 8,
  /** A rebalance that moves only buckets. */
  bucketRebalance: 8,
  /** Lookups of the expired rows of a released collection. */
  expiredLookup: 8,
  /** A first default that leaves existing nulls unchanged. */
  keptNulls: 8,
  /** A new collection with the schema history of an exported one. */
  copiedHistory: 8,
  /** Collections with more than 64 fields. */
  wideTables: 8,
  /** Aggregates that group dates by calendar period. */
  datePeriods: 8,

  /** Restores that replace a live collection. */
  replacements: 9,
  /** A restored collection is marked `loadsOnUse`. */
  loadsOnUse: 9,
  /** Entries that carry a clock offset, and its record in the catalog. */
  clockOffset: 9,
  /** An ordered session enters a further slot at any age, if its watermark shows that the command is new. */
  continuedSessions: 9,
  /** Upserts with separate values for a stored row. Any gateway may receive the retry of one. */
  upsertUpdates: 9,
  /** Queries beyond row 16,384. Any gateway may have to repeat one in a commit. */
  largeOffsets: 9,

  /** Snapshots and restore jobs record the clock offset, and a restore converts the write times of its rows. */
  rowAges: 10,
  /** Raft snapshots that survive leader changes and restarts, and reuse the receiver's records. */
  resumableSnapshots: 10,
  /** The catalog's limit on the rate of Raft snapshots. */
  copyRate: 10,
  /** Peer requests for index files, and index files in backups and snapshots, which an older node would remove as garbage. */
  indexCopies: 10,

  /** The byte stream between peers, and the requests for the records of a group that changed since the last backup. */
  byteStreams: 11,
  /** The commands and peer requests that recover a group from quorum loss, and the fence that keeps the lost nodes out. */
  quorumRecovery: 11,
  /** Unique constraints with `ignoreCase` or `where`, watches of folded strings, and shard reads in their order. */
  uniqueOptions: 11,
  /** The switch of a rebuild or a replacement records how far its copy reaches. */
  copyMarkers: 11,
  /** The peer requests that copy an empty replica as files, and the directory and the engine record that they leave. */
  fileCopies: 11,

  /** The key with which members authenticate each other. From this version, a node with a password admits no peer without a proof. */
  clusterKey: 12,
  /** A catalog change records the rows that it relies on, and a recovery from quorum loss can align a table with newer rows. */
  rowMarks: 12,
  /** The record of the folder that the cluster's history writes in a snapshot store. */
  snapshotFolders: 12,
  /** The argument with which SET and PEXPIRE refuse a queue. */
  queueGuard: 12,
} as const
