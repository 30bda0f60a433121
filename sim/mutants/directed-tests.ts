/**
 * Deterministic tests for the mutants that random simulation finds rarely. `--quick` runs a mutant's test instead of
 * a simulation. Check an entry with
 * `npm run sim:mutants -- --directed --only NAME`.
 */

import { BACKUP_TESTS } from './backups.ts'
import { QUEUE_TESTS } from './commit-queue.ts'
import { DIRECT_READ_TESTS } from './direct-reads.ts'
import { FILTER_TESTS } from './filters.ts'
import { INTEGRITY_TESTS } from './integrity.ts'
import type { DirectedTest } from './mutant.ts'
import { OUTBOX_TESTS } from './outbox.ts'
import { PARTIAL_FAILURE_TESTS } from './partial-failures.ts'
import { PEER_ACCESS_TESTS } from './peer-access.ts'
import { PROCEDURE_TESTS } from './procedures.ts'
import { QUORUM_LOSS_TESTS } from './quorum-loss.ts'
import { REBUILD_TESTS } from './rebuilds.ts'
import { RECOVERY_TESTS } from './recoveries.ts'
import { REPLACEMENT_TESTS } from './replacements.ts'

const BATCHES = 'sim/regressions/library/read-batches.test.ts'
const UNCHANGED_READS = 'src/server/views/unchanged-reads.test.ts'
const PROGRAMS = 'src/server/views/run-program.test.ts'
const RECEIPTS = 'sim/regressions/library/commit-receipts.test.ts'
const CALLBACKS = 'sim/regressions/library/transaction-callbacks.test.ts'
const CONTENTION = 'sim/regressions/library/transaction-contention.test.ts'
const READ_ONLY = 'sim/regressions/library/read-only.test.ts'
const SOLE_CLOCK = 'sim/regressions/library/sole-clock.test.ts'
const PINNED = 'sim/regressions/library/pinned-slots.test.ts'
const BYSTANDERS = 'sim/regressions/queue/bystanders.test.ts'
const ENTRY_CHECKS = 'sim/regressions/queue/entry-checks.test.ts'
const PROTOCOL = 'sim/regressions/library/transaction-protocol.test.ts'

export const DIRECTED_TESTS: Readonly<Record<string, DirectedTest>> = {
  'abandoned-move-begins-again': {
    file: 'src/state/keys/slots/moves.test.ts',
    title: 'cannot restart a finished move',
  },
  'access-new-catalog-checked-against-old-grants': {
    file: 'src/server/gateway/milvus/rbac/authorize.test.ts',
    title: 'is not checked against older grants',
  },
  'applied-while-a-snapshot-is-installed': {
    file: 'src/replica/group/ready-runner.test.ts',
    title: 'the applier is paused',
  },
  'atomic-grant-check-skipped': {
    file: 'sim/regressions/cluster/atomic-commits.test.ts',
    title: 'needs the grant of each row change',
  },
  'logical-time-stalls': { file: SOLE_CLOCK, title: 'also after a restart' },
  'clock-correction-counts-as-elapsed': { file: SOLE_CLOCK, title: 'no key expires early' },
  'restore-ignores-clock-offset': {
    file: 'sim/regressions/library/restored-ages.test.ts',
    title: 'rows keep their age',
  },
  'clock-offset-lost-at-restart': { file: SOLE_CLOCK, title: 'also after a restart' },
  'archive-ignores-clock-jump': {
    file: 'sim/seeds/archive-scenarios.test.ts',
    title: 'the only clock was wrong',
  },
  'promises-of-an-earlier-term-leave': {
    file: 'src/raft/raft-paper.test.ts',
    title: 'replaced before it is written',
  },
  'atomic-rollback-skipped': {
    file: 'src/state/keys/transactions/execute-atomic.test.ts',
    title: 'a failed command discards the rows',
  },
  'atomic-scope-check-skipped': {
    file: 'src/state/keys/transactions/execute-atomic.test.ts',
    title: 'unless it serves the slots of its shards',
  },
  ...BACKUP_TESTS,
  ...DIRECT_READ_TESTS,
  ...FILTER_TESTS,
  ...INTEGRITY_TESTS,
  ...OUTBOX_TESTS,
  ...PROCEDURE_TESTS,
  ...QUEUE_TESTS,
  ...REBUILD_TESTS,
  ...RECOVERY_TESTS,
  ...QUORUM_LOSS_TESTS,
  ...REPLACEMENT_TESTS,
  ...PARTIAL_FAILURE_TESTS,
  ...PEER_ACCESS_TESTS,
  'deletion-overlooks-new-rows': {
    file: 'sim/regressions/cluster/lagging-delete.test.ts',
    title: 'a delete by filter through a lagging replica',
  },
  'long-value-is-lost-on-a-full-disk': {
    file: 'sim/regressions/cluster/long-values.test.ts',
    title: 'long values stay correct',
  },
  'long-value-is-not-verified': {
    file: 'sim/regressions/cluster/long-values.test.ts',
    title: 'long values stay correct',
  },
  'expired-by-the-reader-clock': {
    file: 'src/state/keys/machine.test.ts',
    title: 'a query waits for logical time to advance',
  },
  'flush-amid-an-entry': {
    file: 'src/replica/state/state-store.test.ts',
    title: 'persist does not flush a partly applied entry',
  },
  'forwarded-answers-change-places': {
    file: 'src/server/routing/forwarder.test.ts',
    title: 'each forwarded read gets its own reply',
  },
  'frame-between-nodes-not-checked': {
    file: 'src/replica/transport/frame.test.ts',
    title: 'every bit flip is detected, and no corrupt frame is delivered',
  },
  'collection-snapshot-catalog-change-is-not-logged': {
    file: 'src/server/tables/catalog/table-catalog.test.ts',
    title: 'a change and its distribution',
  },
  'frozen-slots-still-served': {
    file: 'src/state/keys/slots/moves.test.ts',
    title: 'is served by at most one group at a time, and the other group redirects to it',
  },
  'index-outlives-its-segment': {
    file: 'src/server/views/vector-indexes/segment-indexes.test.ts',
    title: 'an index serves a compacted segment',
  },
  'last-changes-not-sent-and-not-missed': {
    file: 'src/server/placement/moves/moving-slots.test.ts',
    title: 'a client that increments a counter during moves',
  },
  'library-drain-drops-reply': {
    file: 'src/redis/redis-connection.test.ts',
    title: 'is not quiescent while a reply awaits its flush',
  },
  'library-redirected-write-overtaken': { file: PINNED, title: 'a slot that has just returned' },
  'v1-value-limit-forgotten': {
    file: 'src/server/control/upgrade/upgrade.test.ts',
    title: 'version-1 entries',
  },
  'old-version-rises-beside-older-release': {
    file: 'src/server/control/upgrade/upgrade.test.ts',
    title: 'an old version rises',
  },
  'library-pinned-slots-move': { file: PINNED, title: 'move only by force' },
  'library-delete-counts-absent-rows': {
    file: 'sim/regressions/library/schema-changes.test.ts',
    title: 'a delete that precedes the snapshot of a short load',
  },
  'library-overtaken-write-applied': {
    file: 'sim/regressions/cluster/call-order.test.ts',
    title: 'that timed out is not applied after a later write',
  },
  'library-queue-concurrency-per-claim': {
    file: 'src/state/keys/types/queue/queue-controls.test.ts',
    title: 'the concurrency limits',
  },
  'library-queue-final-job-early': {
    file: 'src/state/keys/types/queue/queue-controls.test.ts',
    title: 'a final job waits',
  },
  'library-queue-group-keeps-turn': {
    file: 'src/state/keys/types/queue/queue-controls.test.ts',
    title: 'take turns within a priority',
  },
  'library-queue-group-limit-exceeded': {
    file: 'src/state/keys/types/queue/queue-controls.test.ts',
    title: 'the concurrency limits',
  },
  'library-queue-rate-window-forgotten': {
    file: 'src/state/keys/types/queue/queue-controls.test.ts',
    title: 'the rate limit is a sliding window',
  },
  'library-read-overtakes-retried-read': {
    file: 'src/server/gateway/redis/command-order.test.ts',
    title: 'a read that was answered early is repeated',
  },
  'library-recorded-pop-abandoned': {
    file: 'sim/regressions/cluster/call-order.test.ts',
    title: 'a pop that commits after an outage',
  },
  'local-write-repeated-without-a-mark': {
    file: 'src/server/routing/group-router.test.ts',
    title: 'a local proposal with an unknown outcome is never retried',
  },
  'log-failure-taken-for-a-refusal': {
    file: 'src/replica/host/group-host.test.ts',
    title: 'a sole replica with a failed WAL fails writes at once, serves reads and recovers',
  },
  'log-written-again-behind-writes-that-are-under-way': {
    file: 'src/raft/raft-paper-extensions.test.ts',
    title: 'a WAL rewrite includes the entries',
  },
  'known-damage-not-written-again': {
    file: 'src/replica/log/log-repair.test.ts',
    title: 'overwritten entries do not reappear',
  },
  'loss-during-opening-untold': {
    file: 'src/replica/log/log-repair-faults.test.ts',
    title: 'a replica is notified of a WAL loss that was found while it was being opened',
  },
  'lost-log-accepted': {
    file: 'sim/regressions/cluster/lost-files.test.ts',
    title: 'with the engines missing too',
  },
  'node-forgotten-while-it-votes': {
    file: 'src/server/control/group-reconciler.test.ts',
    title: 'a node leaves the catalog only after',
  },
  'place-of-a-stream-taken-twice': {
    file: 'src/replica/write/streams.test.ts',
    title: 'every command executes at most once',
  },
  'ready-before-catching-up': {
    file: 'sim/regressions/cluster/readiness.test.ts',
    title: 'a node that waits for a snapshot',
  },
  'refusal-taken-for-proof': {
    file: 'src/server/routing/proposal-sender.test.ts',
    title: 'a refusal fails no write, but closing the stream fails the unaccepted ones',
  },
  'refused-command-loses-its-mark': {
    file: 'src/server/routing/operation.test.ts',
    title: 'a reply returns the tagged command',
  },
  'replica-dropped-by-an-old-catalog': {
    file: 'src/state/cluster/growing.test.ts',
    title: 'a catalog that predates a group',
  },
  'retried-insert-reports-new-keys': {
    file: 'src/server/tables/commits/split-write.test.ts',
    title: 'writes only the missing shards, with the original keys',
  },
  'sent-proposal-under-a-snapshot-called-lost': {
    file: 'src/replica/write/streams.test.ts',
    title: 'after a snapshot, only commands that it may include',
  },
  'sequences-acknowledged-too-early': {
    file: 'src/server/routing/gateway-session.test.ts',
    title: 'sequence numbers increase, and tags carry the lowest unacknowledged one',
  },
  'sessions-stay-behind': {
    file: 'src/state/keys/slots/moves.test.ts',
    title: 'keeps its deduplication sessions, so the target does not repeat a command',
  },
  'waiter-keyed-by-index-only': {
    file: 'src/replica/write/proposer.test.ts',
    title: 'a locally overwritten entry that another leader commits',
  },
  'skipped-entry-taken-for-lost': {
    file: 'src/replica/write/proposer.test.ts',
    title: 'proposals covered by a snapshot fail as unknown, and later ones complete',
  },
  'slots-stay-in-a-removed-group': {
    file: 'src/state/cluster/growing.test.ts',
    title: 'a removed group gives up its slots',
  },
  'snapshot-acknowledged-before-installed': {
    file: 'src/replica/group/ready-runner.test.ts',
    title: 'a snapshot is acknowledged only after',
  },
  'snapshot-claims-more-than-it-holds': {
    file: 'src/replica/snapshot/snapshot-transfer.test.ts',
    title: 'a snapshot carries the applied index of its engine snapshot, even if the sender applies',
  },
  'source-removes-before-the-target-has-all': {
    file: 'src/state/keys/slots/moves.test.ts',
    title: 'the source keeps the records of frozen slots',
  },
  'interference-staged-result-unchecked': { file: PROTOCOL, title: 'the overflow of a staged increment' },
  'rows-update-erases-new-field': {
    file: ENTRY_CHECKS,
    title: 'planned before a field existed keeps the values of that field',
  },
  'transactions-predicate-unchecked': { file: CONTENTION, title: 'the hold on a filter' },
  'transactions-read-shard-unchecked': { file: ENTRY_CHECKS, title: 'a table that it has only read' },
  'conflict-check-skips-tombstones': { file: ENTRY_CHECKS, title: 'has deleted the row' },
  'partial-upsert-is-unguarded': { file: ENTRY_CHECKS, title: 'has deleted the row' },
  'filtered-delete-is-unguarded': {
    file: 'sim/regressions/library/row-writes.test.ts',
    title: 'a delete by filter notices a row',
  },
  'integrity-watch-unfolded': { file: BYSTANDERS, title: 'in any letter case' },
  'transactions-unique-unwatched': { file: BYSTANDERS, title: 'in any letter case' },
  'write-goes-by-an-old-catalog': { file: ENTRY_CHECKS, title: 'whose catalog is behind' },
  'insert-is-several-entries': { file: ENTRY_CHECKS, title: 'several record batches is one command' },
  'transactions-constraint-unfenced': {
    file: 'sim/regressions/library/row-writes.test.ts',
    title: 'a write that was planned before a constraint or a chosen key is planned again',
  },
  'unknown-outcome-called-refused': {
    file: 'src/server/routing/group-router.test.ts',
    title: 'a write that an earlier attempt sent fails as unknown, even if the last attempt was not',
  },
  'wiped-first-node-bootstraps': {
    file: 'sim/regressions/cluster/bootstrap.test.ts',
    title: 'each node in turn is wiped and rejoins',
  },
  'callback-readers-take-turns': { file: CALLBACKS, title: 'only read an edited' },
  'callback-writes-outside': { file: CALLBACKS, title: 'a handle refuses writes' },
  'callback-reads-behind-command': { file: CALLBACKS, title: 'a command hides' },
  'claim-never-expires': { file: 'src/state/tables/shard/claims.test.ts', title: 'until its lease expires' },
  'read-snapshot-ignores-catalog': { file: READ_ONLY, title: 'loses only' },
  'read-snapshot-ignores-reload': { file: READ_ONLY, title: 'loses only' },
  'read-snapshot-ignores-scope': { file: READ_ONLY, title: 'did not serve' },
  'read-snapshot-without-read-index': { file: READ_ONLY, title: 'begins only' },
  'read-snapshot-inside-command': { file: READ_ONLY, title: 'begins only' },
  'read-snapshot-rows-expire': { file: READ_ONLY, title: 'do not expire' },
  'read-snapshot-ignores-pressure': { file: READ_ONLY, title: 'frees its' },
  'callback-ignores-signal': { file: CALLBACKS, title: 'a stuck callback' },
  'callback-shares-arguments': { file: CALLBACKS, title: 'copy their arguments' },
  'read-snapshot-skips-loading': { file: READ_ONLY, title: 'waits for loading' },
  'preload-ignores-changed-records': {
    file: 'src/server/tables/feeds/shard-feed.test.ts',
    title: 'a preloaded view',
  },
  'preload-ignores-outdated-page': {
    file: 'src/server/tables/feeds/shard-feed.test.ts',
    title: 'a preloaded view',
  },
  'handover-drops-early-writes': {
    file: 'src/server/tables/feeds/shard-feed.test.ts',
    title: 'a handover keeps',
  },
  'move-ignores-cold-views': {
    file: 'sim/regressions/cluster/warm-views.test.ts',
    title: 'a slot move waits',
  },
  'read-confirmed-by-repairing-follower': {
    file: 'sim/regressions/raft-scripts.test.ts',
    title: 'raft script',
  },
  'executor-lookup-unwatched': { file: PROGRAMS, title: 'a lookup watches' },
  'executor-unique-reads-dead-row': { file: PROGRAMS, title: 'a lookup of a unique value' },
  'executor-unique-ignores-visibility': { file: PROGRAMS, title: 'a lookup of a unique value' },
  'executor-unique-trusts-truncated-key': { file: PROGRAMS, title: 'a lookup of a unique value' },
  'executor-ignores-reload': { file: PROGRAMS, title: 'a view declines' },
  'executor-ignores-table-change': { file: PROGRAMS, title: 'a view declines' },
  'executor-ignores-newer-revision': { file: PROGRAMS, title: 'a view declines' },
  'executor-ignores-newer-field': { file: PROGRAMS, title: 'a view declines' },
  'executor-uses-outdated-table': { file: BATCHES, title: 'an outdated table' },
  'executor-uses-lagging-view': { file: BATCHES, title: 'behind its read index' },
  'executor-keeps-confirmed-catalog': {
    file: 'sim/regressions/library/forwarded-reads.test.ts',
    title: 'has not copied yet',
  },
  'executor-batches-without-read-index': { file: BATCHES, title: 'behind its read index' },
  'executor-forwards-without-read-index': { file: BATCHES, title: 'behind its read index' },
  'executor-batch-skips-privileges': { file: BATCHES, title: 'a denied read' },
  'executor-batch-reveals-rows': { file: BATCHES, title: 'a denied read' },
  'executor-batch-ignores-catalog': { file: BATCHES, title: 'follows an alias' },
  'executor-taken-key-kept': { file: PROGRAMS, title: 'a generated key' },
  'executor-taken-key-overwritten': { file: PROGRAMS, title: 'a generated key' },
  'executor-reads-own-expired-row': { file: PROGRAMS, title: 'no expired row' },
  'executor-reads-stored-expired-row': { file: PROGRAMS, title: 'no expired row' },
  'executor-digest-omits-cells': { file: PROGRAMS, title: 'a read is stale' },
  'unchanged-read-trusts-other-view': { file: UNCHANGED_READS, title: 'another view' },
  'unchanged-read-survives-table-change': { file: UNCHANGED_READS, title: 'another view' },
  'unchanged-read-ignores-expiry': { file: UNCHANGED_READS, title: 'rows can expire' },
  'unchanged-read-ignores-phantoms': { file: UNCHANGED_READS, title: 'any write to its shard' },
  'unchanged-read-ignores-later-rows': { file: UNCHANGED_READS, title: 'one of its keys' },
  'unchanged-read-ignores-deletions': { file: UNCHANGED_READS, title: 'one of its keys' },
  'unchanged-read-ignores-drafts': { file: UNCHANGED_READS, title: 'not in the view yet' },
  'unchanged-read-skips-overlay': { file: UNCHANGED_READS, title: 'not in the view yet' },
  'unchanged-read-unwatched': { file: UNCHANGED_READS, title: 'starving' },
  'unchanged-read-versioned-late': { file: UNCHANGED_READS, title: 'between the steps' },
  'unchanged-read-versions-own-rows': { file: UNCHANGED_READS, title: 'has seen an own row' },
  'executor-receipt-not-searched': { file: RECEIPTS, title: 'only read is renamed' },
  'transactions-read-row-unwatched': { file: PROGRAMS, title: 'a filter watches' },
  'transactions-counted-row-unwatched': { file: PROGRAMS, title: 'a filter watches' },
  'transactions-equality-unwatched': { file: PROGRAMS, title: 'a filter watches' },
  'transactions-range-unwatched': {
    file: 'src/state/tables/executor/execute.test.ts',
    title: 'a filter without an equality',
  },
  'read-snapshot-exceeds-limit': {
    file: 'src/server/views/view-pins.test.ts',
    title: 'beyond the memory limit',
  },
}
