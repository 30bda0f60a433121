/**
 * A rename or an alias switch can move a name to another collection between two attempts of a write, which could then
 * apply in both. A write to a recently moved name therefore first fences the name's former targets. Each either reports
 * that it has applied the request, or refuses it from then on
 * (docs/internals/design/collections/collection-names.md#retried-writes).
 */

import type { ByteString } from '../../../base/bytes.ts'
import {
  type Collection,
  type Collections,
  collectionNamed,
  collectionWithId,
} from '../../../state/tables/catalog/collections.ts'
import { HAS_RECEIPT, ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { type Call, databaseOf, type OfCollection } from '../service/call.ts'
import { shardNumbers } from '../statements/shard-routing.ts'

/**
 * The result of a fence. If a former target has already applied the request, `applied` has that collection and the note
 * in its receipt.
 */
export type Fenced = {
  readonly applied: { readonly collection: Collection; readonly note: ByteString } | undefined
}

/**
 * Looks for the request's receipt in each former target, and makes those without one refuse every attempt that used an
 * older catalog. The write must then carry the catalog's version. `receiptIn` returns the receipt's ID, or undefined
 * for a collection in which no attempt can apply.
 *
 * Returns null if no fence is needed, because the name has not moved recently.
 */
export async function fenceFormerTargets(
  call: Call,
  catalog: Collections,
  target: OfCollection,
  receiptIn: (former: Collection) => Promise<string | undefined>,
): Promise<Fenced | null> {
  const [database, name] = [databaseOf(call, target), target.collection_name]
  const recent = formerTargets(call, catalog, target)
  if (recent.length === 0) return null
  const current = collectionNamed(catalog, database, name)

  const formers = recent
    .filter(({ collection }) => collection !== current?.id)
    .flatMap(({ collection }) => collectionWithId(catalog, collection) ?? [])
  return { applied: await fenceCollections(call, catalog, formers, receiptIn) }
}

/** The collections to which the name referred until recently. */
export function formerTargets(
  call: Call,
  { index }: Collections,
  target: OfCollection,
): readonly { readonly collection: number }[] {
  const all = index?.formerlyNamed(databaseOf(call, target), target.collection_name) ?? []
  return all.filter(({ untilMs }) => call.clock.wallMs() < untilMs)
}

export async function fenceCollections(
  call: Call,
  catalog: Collections,
  collections: readonly Collection[],
  receiptIn: (collection: Collection) => Promise<string | undefined>,
): Promise<Fenced['applied']> {
  const fence = async (collection: Collection): Promise<Fenced['applied']> => {
    const id = await receiptIn(collection)
    if (id === undefined) return undefined
    const step = [ShardStep.fence, id, String(catalog.version)]
    const replies = await Promise.all(
      shardNumbers(collection).map((number) =>
        call.router.ask(shardId({ collection: collection.id, number }), step, true),
      ),
    )
    const note = replies.find((reply) => reply.startsWith(HAS_RECEIPT))?.slice(HAS_RECEIPT.length)
    return note === undefined ? undefined : { collection, note }
  }
  return (await Promise.all(collections.map(fence))).find((found) => found !== undefined)
}
