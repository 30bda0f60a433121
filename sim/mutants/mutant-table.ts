/**
 * Bugs from real systems and from reviews of this one, each re-created with a minimal edit. The simulator can be
 * trusted only as long as its general checkers kill them all.
 *
 * These bugs affect features that do not exist yet. Add each with its feature:
 *
 *   leases          served under pause or drift (tikv#964, etcd#20418); outliving a merge or a
 *                   migration (tikv#8034); an end that regresses across terms (cockroach#133764)
 *   splits, merges  a read before the split served after it (tikv#1682)
 *   hibernation     an idle group that loses its leader and does not notice (tikv#14547)
 */

import { ACCESS_MUTANTS } from './access.ts'
import { ATOMIC_MUTANTS } from './atomic.ts'
import { BACKUP_MUTANTS } from './backups.ts'
import { BUCKET_MUTANTS } from './buckets.ts'
import { CLOCK_MUTANTS } from './clocks.ts'
import { QUEUE_MUTANTS } from './commit-queue.ts'
import { CUT_MUTANTS } from './cuts.ts'
import { DIRECT_READ_MUTANTS } from './direct-reads.ts'
import { EXECUTOR_MUTANTS } from './executor.ts'
import { FIELD_MUTANTS } from './fields.ts'
import { FILTER_MUTANTS } from './filters.ts'
import { FORWARDING_MUTANTS } from './forwarding.ts'
import { GROWING_MUTANTS } from './growing.ts'
import { HOST_MUTANTS } from './hosts.ts'
import { INTEGRITY_MUTANTS } from './integrity.ts'
import { KV_MUTANTS } from './kv.ts'
import { LIBRARY_MUTANTS } from './library.ts'
import { MOVE_MUTANTS } from './moves.ts'
import type { Mutant } from './mutant.ts'
import { OUTBOX_MUTANTS } from './outbox.ts'
import { PARTIAL_FAILURE_MUTANTS } from './partial-failures.ts'
import { PEER_ACCESS_MUTANTS } from './peer-access.ts'
import { PROCEDURE_MUTANTS } from './procedures.ts'
import { QUORUM_LOSS_MUTANTS } from './quorum-loss.ts'
import { ELECTION_MUTANTS } from './raft-election.ts'
import { MEMBERSHIP_MUTANTS } from './raft-membership.ts'
import { READ_MUTANTS } from './raft-reads.ts'
import { REPLICATION_MUTANTS } from './raft-replication.ts'
import { READINESS_MUTANTS } from './readiness.ts'
import { REBUILD_MUTANTS } from './rebuilds.ts'
import { RECOVERY_MUTANTS } from './recoveries.ts'
import { REPLACEMENT_MUTANTS } from './replacements.ts'
import { REPLICA_MUTANTS } from './replica.ts'
import { SCRIPTED_MUTANTS } from './scripted.ts'
import { SECOND_LOSS_MUTANTS } from './second-losses.ts'
import { SERVER_MUTANTS } from './server.ts'
import { SNAPSHOT_MUTANTS } from './snapshots.ts'
import { STORAGE_MUTANTS } from './storage.ts'
import { COLLECTION_SNAPSHOT_MUTANTS } from './table-snapshots.ts'
import { COLLECTION_MUTANTS } from './tables.ts'
import { TRANSACTION_MUTANTS } from './transactions.ts'
import { UPGRADE_MUTANTS } from './upgrades.ts'
import { UPSERT_MUTANTS } from './upserts.ts'

export const MUTANTS: readonly Mutant[] = [
  ...ELECTION_MUTANTS,
  ...REPLICATION_MUTANTS,
  ...READ_MUTANTS,
  ...MEMBERSHIP_MUTANTS,
  ...STORAGE_MUTANTS,
  ...REPLICA_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...KV_MUTANTS,
  ...SERVER_MUTANTS,
  ...FORWARDING_MUTANTS,
  ...GROWING_MUTANTS,
  ...READINESS_MUTANTS,
  ...PARTIAL_FAILURE_MUTANTS,
  ...PEER_ACCESS_MUTANTS,
  ...MOVE_MUTANTS,
  ...COLLECTION_MUTANTS,
  ...COLLECTION_SNAPSHOT_MUTANTS,
  ...CUT_MUTANTS,
  ...BACKUP_MUTANTS,
  ...UPGRADE_MUTANTS,
  ...CLOCK_MUTANTS,
  ...SECOND_LOSS_MUTANTS,
  ...HOST_MUTANTS,
  ...ACCESS_MUTANTS,
  ...ATOMIC_MUTANTS,
  ...BUCKET_MUTANTS,
  ...OUTBOX_MUTANTS,
  ...REBUILD_MUTANTS,
  ...REPLACEMENT_MUTANTS,
  ...RECOVERY_MUTANTS,
  ...QUORUM_LOSS_MUTANTS,
  ...FIELD_MUTANTS,
  ...FILTER_MUTANTS,
  ...UPSERT_MUTANTS,
  ...INTEGRITY_MUTANTS,
  ...TRANSACTION_MUTANTS,
  ...PROCEDURE_MUTANTS,
  ...LIBRARY_MUTANTS,
  ...SCRIPTED_MUTANTS,
  ...EXECUTOR_MUTANTS,
  ...QUEUE_MUTANTS,
  ...DIRECT_READ_MUTANTS,
]
