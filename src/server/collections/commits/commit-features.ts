/**
 * During a rolling upgrade, a gateway must not propose an entry that an older replica would apply differently. A commit therefore
 * uses each feature below only once the cluster version includes it. All are true in a fully upgraded cluster.
 *
 * The version can rise during a commit, so callers ask at each use.
 */

import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Call } from '../service/call.ts'

type FeatureTest = (call: Call) => boolean

function since(version: number): FeatureTest {
  return (call) => call.clusterVersion() >= version
}

/** A commit can leave a receipt in its shards, which a retry finds even after a table was renamed. */
export const hasReceipts: FeatureTest = since(FEATURE_VERSIONS.nameChanges)

/** A shard reports that a pipelined commit has bypassed a reservation. */
export const hasReservationReports: FeatureTest = since(FEATURE_VERSIONS.reservationReport)

/** A shard can check the rows that a commit has read, as well as those that it writes. */
export const hasReadWatches: FeatureTest = since(FEATURE_VERSIONS.transactions)

/** A commit that keeps conflicting can reserve whole shards. */
export const hasShardReservations: FeatureTest = since(FEATURE_VERSIONS.transactions)

/** One command can complete several jobs. */
export const hasJoinedCompletions: FeatureTest = since(FEATURE_VERSIONS.queueControls)

/** A stale transaction can claim the rows that it has read, for its next attempt. */
export const hasClaims: FeatureTest = since(FEATURE_VERSIONS.claims)

/** A shard that a commit only reads needs no receipt, unless it is the commit's first shard. */
export const hasSparseReceipts: FeatureTest = since(FEATURE_VERSIONS.executor)

/** A commit to a sharded table can carry job commands, in the outbox of its bucket. */
export const hasOutbox: FeatureTest = since(FEATURE_VERSIONS.outbox)
