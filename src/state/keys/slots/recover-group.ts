/**
 * The first command of a data group after a recovery from quorum loss (docs/internals/design/quorum-recovery.md). The group may
 * have lost its newest entries, while clients and other groups have already acted on them.
 */
import type { GroupId } from '../../../base/ids.ts'
import { isCount, listOf, objectWith, oneOf, type Shape, tupleOf } from '../../../base/json/json-shape.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import { u64Bytes, VERSION_COUNTER_KEY } from '../record-keys.ts'
import type { Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'
import { progressOf, writeProgress } from './move-progress.ts'
import { changeSlots, scopeForMove } from './scope.ts'

/** Slots that the group still lists, although `peer` has taken them over. */
export type DisownedSlots = { readonly first: number; readonly last: number; readonly peer: GroupId }

export type RecoverGroup = {
  readonly kind: 'recoverGroup'
  /** Exceeds every revision in the lost entries. A client may still hold one of those, and its check must fail. */
  readonly revision: number
  readonly disowned: readonly DisownedSlots[]
  /** The group's initial key slots and buckets, which its scope adopts if it disowns any slots and does not list them yet. */
  readonly founded: readonly (readonly [number, number])[]
}

export const RECOVER_GROUP_SHAPE: Shape = objectWith({
  kind: oneOf(['recoverGroup']),
  revision: isCount,
  disowned: listOf(objectWith({ first: isCount, last: isCount, peer: isCount })),
  founded: listOf(tupleOf(isCount, isCount)),
})

/** The move number of disowned slots. Their keys stay in the group's key counters until `clearSlots` removes them. */
export const DISOWNED = 0

/** Returns undefined if a record that it needs is not in memory. */
export function recoverGroup(transaction: KvTransaction, command: RecoverGroup): Reply | undefined {
  const { revision, disowned, founded } = command
  const lastRevision = transaction.lastRevision()
  const imports = (transaction.scope?.ranges ?? [])
    .filter(({ state }) => state === 'receiving')
    .map(({ move }) => ({ move, progress: progressOf(transaction, move) }))
  if (lastRevision === undefined || imports.some(({ progress }) => progress === undefined)) return undefined
  if (revision > lastRevision) transaction.write(META_PARTITION, VERSION_COUNTER_KEY, u64Bytes(revision))
  // End the epoch of each import, because its source believes that the lost records have arrived. The hashes at the takeover do
  // not cover shards and sessions, so they would not show the loss.
  for (const { move, progress } of imports)
    if (progress) writeProgress(transaction, move, { ...progress, epoch: 0, sequence: 0 })
  if (disowned.length === 0) return 'ok'
  const highest = Math.max(...disowned.map(({ first }) => first))
  let { ranges } = scopeForMove(transaction.scope, highest, founded)
  for (const { first, last, peer } of disowned)
    ranges = changeSlots(ranges, first, last, { state: 'leaving', move: DISOWNED, peer })
  transaction.changeScope(ranges)
  return 'ok'
}
