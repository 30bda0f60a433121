/**
 * Checks that a lost group has the copies to which rebuilds and replacements have switched their tables
 * (docs/internals/design/quorum-recovery.md#rebuilt-tables).
 */
import { slotOfShard } from '../../base/buckets.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { GroupId } from '../../base/ids.ts'
import { recover } from '../../cluster/quorum-recovery.ts'
import type { Collections } from '../../collections/catalog/collections.ts'
import { EMPTY_HEAD, HEAD_KEY, parseHead, shardId } from '../../collections/shard/shard-records.ts'
import { shardPrefix } from '../../kv/record-keys.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { isCopyMarker } from '../collections/mark-copy.ts'
import type { RecoveryRefusal } from './choose-survivor.ts'
import type { RecoveryPlan } from './plan-recovery.ts'
import { fullName, shardsIn } from './recovery-summary.ts'
import { unappliedCommands } from './replica-report.ts'

/** A shard has its whole copy once its sequence has reached `next`. */
export type CopiedShard = { readonly collection: number; readonly number: number; readonly next: number }

/** The shards that the lost group will keep, and into which a rebuild or a replacement has copied rows. */
export function copiedShards(
  { control, recovery, slots }: RecoveryPlan,
  { collections }: Collections,
  group: GroupId,
): readonly CopiedShard[] {
  const after = recover(control.catalog, recovery)
  const isDisowned = (slot: number): boolean =>
    slots.disowned.some((one) => one.group === group && one.first <= slot && slot <= one.last)
  return collections
    .filter(({ copiedNext, temporary }) => copiedNext !== undefined && temporary === undefined)
    .flatMap((table) =>
      shardsIn(after, table, group).map((number) => ({
        collection: table.id,
        number,
        next: table.copiedNext?.[number] ?? 0,
      })),
    )
    .filter((shard) => shard.next > EMPTY_HEAD.next && !isDisowned(slotOfShard(shardId(shard))))
}

export function headKeyOf(shard: CopiedShard): ByteString {
  return shardPrefix(shardId(shard)) + HEAD_KEY
}

/** `heads` has the head record of each shard, or null. Returns the IDs of the tables whose copy is incomplete. */
export function incompleteTables(
  shards: readonly CopiedShard[],
  heads: readonly (ByteString | null)[],
): readonly number[] {
  const incomplete = shards.filter(({ next }, at) => {
    const record = heads[at] ?? null
    return (record === null ? EMPTY_HEAD : parseHead(record)).next < next
  })
  return [...new Set(incomplete.map(({ collection }) => collection))]
}

/** The IDs of the tables whose copy the replica lacks. The survivor will commit its whole log, so a marker in it counts. */
export async function findIncompleteCopies(
  group: AnyGroup,
  shards: readonly CopiedShard[],
): Promise<readonly number[]> {
  const marked = new Set(
    unappliedCommands(group).flatMap((one) =>
      one.kind === 'shard' && isCopyMarker(one.args) ? one.shard : [],
    ),
  )
  const unmarked = shards.filter((shard) => !marked.has(shardId(shard)))
  const keys = unmarked.map(headKeyOf)
  const { store } = group
  for (;;) {
    const fetched = await store.fetch(keys, [])
    if (!store.isCurrent(fetched)) continue
    const heads = keys.map((key) => store.get(key) ?? fetched.values.get(key) ?? null)
    return incompleteTables(unmarked, heads)
  }
}

/** `holder` names the survivor or the backup. A table can be dropped only while the control group has a quorum. */
export function refuseIncompleteCopies(
  { collections }: Collections,
  ids: readonly number[],
  holder: string,
  { canDrop, canReturn }: { readonly canDrop: boolean; readonly canReturn: boolean },
): readonly RecoveryRefusal[] {
  const alternative = [
    canReturn
      ? 'Bring back one of the lost nodes, or restore the whole cluster from a backup.'
      : 'Restore the whole cluster from a backup.',
    ...(canDrop
      ? ['Or drop the table, repeat the command, and restore the table from a snapshot or backup.']
      : []),
  ].join(' ')
  return collections
    .filter(({ id }) => ids.includes(id))
    .map((table) => ({
      reason: `table ${fullName(table)} was rebuilt or replaced, and ${holder} lacks rows of its new copy`,
      alternative,
    }))
}
