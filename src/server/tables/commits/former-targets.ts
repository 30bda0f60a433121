/**
 * A rename or an alias switch can move a name to another table between two attempts of a write, which could then
 * apply in both. A write to a recently moved name therefore first fences the name's former targets. Each either reports
 * that it has applied the request, or refuses it from then on
 * (docs/internals/design/tables/table-names.md#retried-writes).
 */

import type { ByteString } from '../../../base/bytes.ts'
import { type Table, type Tables, tableNamed, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { HAS_RECEIPT, ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { type Call, databaseOf, type OfTable } from '../call/call.ts'
import { shardNumbers } from '../shards/shard-routing.ts'

/** The table that has already applied a request, and the note in its receipt. */
export type Applied = { readonly table: Table; readonly note: ByteString }
/** Returns the ID of the request's receipt in a table, or undefined if no attempt can apply there. */
export type ReceiptIn = (table: Table) => Promise<string | undefined>

/**
 * Looks for the request's receipt in each former target, and makes those without one refuse every attempt that used an
 * older catalog. The write must then carry the catalog's version.
 */
export function fenceFormerTargets(
  call: Call,
  catalog: Tables,
  target: OfTable,
  receiptIn: ReceiptIn,
): Promise<Applied | undefined> {
  const current = tableNamed(catalog, databaseOf(call, target), target.name)
  const formers = recentTargets(call, catalog, target).filter(({ id }) => id !== current?.id)
  return fenceTables(call, catalog, formers, receiptIn)
}

/** The existing tables to which the name refers, or has referred until recently. */
export function recentTargets(call: Call, catalog: Tables, target: OfTable): Table[] {
  const formers = formerTargets(call, catalog, target).map(({ collection }) =>
    tableWithId(catalog, collection),
  )
  const current = tableNamed(catalog, databaseOf(call, target), target.name)
  return [...new Set([current, ...formers])].filter((table) => table !== null)
}

/** The tables to which the name referred until recently. */
export function formerTargets(
  call: Call,
  { index }: Tables,
  target: OfTable,
): readonly { readonly collection: number }[] {
  const all = index?.formerlyNamed(databaseOf(call, target), target.name) ?? []
  return all.length === 0 ? all : all.filter(({ untilMs }) => call.clock.wallMs() < untilMs)
}

export async function fenceTables(
  call: Call,
  catalog: Tables,
  tables: readonly Table[],
  receiptIn: ReceiptIn,
): Promise<Applied | undefined> {
  const fence = async (table: Table): Promise<Applied | undefined> => {
    const id = await receiptIn(table)
    if (id === undefined) return undefined
    const step = [ShardStep.fence, id, String(catalog.version)]
    const replies = await Promise.all(
      shardNumbers(table).map((number) =>
        call.router.ask(shardId({ collection: table.id, number }), step, true),
      ),
    )
    const note = replies.find((reply) => reply.startsWith(HAS_RECEIPT))?.slice(HAS_RECEIPT.length)
    return note === undefined ? undefined : { table, note }
  }
  return (await Promise.all(tables.map(fence))).find((found) => found !== undefined)
}
