/**
 * The cluster version that introduced each feature. Below it, a state machine gives the earlier result, and a node neither proposes
 * nor sends the feature. A node serves only from `CLUSTER_VERSION_MIN`, so an earlier row remains only where stored data needs it.
 * A released row never changes: WAL replay depends on it.
 */
export const FEATURE_VERSIONS = {
  /** Writes carry the gateway's value size limit. At version 1, each replica applies its own. */
  valueLimit: 2,

  /** The replicated record of users and roles. */
  access: 3,
  /** Lists, sets, sorted sets, streams and inline hashes. */
  aggregates: 3,
  /** Replica moves, zones and gateway-only nodes. */
  balancing: 3,
  /** Expiry times beyond the supported range are clamped. */
  expiryClamp: 3,
  /** Redis databases 1 to 15, and the expiry counters. */
  databases: 3,

  /** A grant follows its object through a rename and ends with it; catalog changes name a table ID. */
  boundGrants: 4,
  /** Hash field expiry. */
  fieldExpiry: 4,
  /** The arity error of FUNCTION FLUSH. Sessions store error replies, so earlier entries replay with the earlier text. */
  flushArity: 4,
  /** Transactions above 16,384 commands, and the execution of large commands in parts. */
  largeCommands: 4,

  /** Catalog format 2: one record per table, and more than 4,096 tables. */
  catalogEntries: 5,
  /** Receipts of catalog changes, shard fences, and the name changes that only the library proposes. */
  nameChanges: 5,
  /** Groups enforce the order of an ordered session. Before, it is an ordinary session. */
  orderedSessions: 5,
  /** A logged SCAN or KEYS reads only the slot of its pattern. */
  patternSlot: 5,
  /** The write guard `reportsReservation`. */
  reservationReport: 5,
  /** The write guard `returnsSequence`. */
  sequenceResult: 5,
  /** Queue limits, groups, batches, crash isolation, and job IDs that are unique across queues. */
  queueControls: 6,
  /** Constraints in the catalog, and the write guards of transactions, constraints and generated keys. */
  transactions: 6,
  /** Log entries that carry a memory limit for their commands. */
  memoryLimit: 6,

  /** A final job keeps its batch's place in the queue, and its counts follow the retries of failed jobs. */
  batchOrder: 7,
  /** Maintenance, slot imports and the removal of a dropped shard read at most about 4 MiB per command. */
  smallBatches: 7,
  /** A restored table records its source. */
  restoredFrom: 7,
  /** The write guards `claim` and `narrowed`. */
  claims: 7,
  /** The record of cross-slot calls, and the watermark of ordered sessions in a group that has moved slots. */
  pinnedKeySlots: 7,

  /** A restored table is marked `loadsOnUse`. */
  loadsOnUse: 9,
  /** Entries that carry a clock offset, and its record in the catalog. */
  clockOffset: 9,
  /** An ordered session enters a further slot at any age, if its watermark shows that the command is new. */
  continuedSessions: 9,

  /** Snapshots and restore jobs record the clock offset, and a restore converts the write times of its rows. */
  rowAges: 10,

  /** The commands and peer requests that recover a group from quorum loss, and the fence that keeps the lost nodes out. */
  quorumRecovery: 11,

  /** The key with which members authenticate each other. From this version, a node with a password admits no peer without a proof. */
  clusterKey: 12,
  /** A catalog change records the rows that it relies on, and a recovery from quorum loss can align a table with newer rows. */
  rowMarks: 12,
  /** The record of the folder that the cluster's history writes in a snapshot store. */
  snapshotFolders: 12,
  /** The argument with which SET and PEXPIRE refuse a queue. */
  queueGuard: 12,
  /** References between tables, and the guards that keep them. */
  references: 12,
  /** The write guards `round` and `follows`, and the peer request that forwards a frame to the leader's commit queue. */
  pipelinedRounds: 12,
  /** The catalog refuses the changes of a superseded attempt, and keeps the receipt of a change that has no effect. */
  attemptFences: 12,

  /** The catalog keeps the receipt of a change that it refuses, with the refusal. */
  refusalReceipts: 13,
  /** The cluster key is not replicated, so no backup contains it. Members discard the key of version 12, and fetch the leader's. */
  privateClusterKey: 13,
  /** The record of the backup history has an inventory of the stored backups. An earlier node would drop it with its next change. */
  backupInventory: 13,
  /** A frame with relations, filters or digests can be forwarded to the leader's commit queue. */
  selectingFrames: 13,
  /** A table with references can be rebuilt, and the switch moves them to the copy. */
  rebuiltReferences: 13,
  /** The measure `distinct` in the aggregates that a gateway sends to its peers. An earlier node would compute a maximum instead. */
  distinctCounts: 13,
  /** The filter of a read that a gateway sends to a peer may have a tree besides its text. */
  filterTrees: 13,
  /** QLIST lists the leases of a queue, so that a node without a volume can return its running jobs at a handover. */
  leaseListing: 13,
  /** The frames of procedure calls, which a gateway forwards to the leader. */
  procedures: 13,
} as const
