/**
 * Executes one insert, upsert, update or delete. A client that loses the reply sends the request again, and the write
 * must not apply twice. The write therefore carries a tag that identifies its request. Each shard stores the result under
 * that tag, as a receipt, and answers a retry from it.
 *
 * Unlike a commit, the write may span Raft groups (split-write.ts).
 *
 * Failure model: no row was written unless the error is `outcomeUnknown` or `partlyWritten`.
 */

import { StorageError, storageError } from '../../../base/errors/errors.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { type Call, findTable, newestVersion, type OfTable } from '../call/call.ts'
import { changeReceipt, explicitTag, inferredTag } from '../call/request-tags.ts'
import { bindReferences } from '../constraints/define-references.ts'
import { declareGivenKeys } from '../statements/auto-ids.ts'
import { planIfValid, planOrReject, taggedContent } from '../statements/replanning.ts'
import type { Planner, RowPlan, StatementResult } from '../statements/row-plan.ts'
import { awaitReplacement, TableReplaced } from './await-replacement.ts'
import { fenceFormerTargets } from './former-targets.ts'
import { type AppliedEffect, SplitWrite } from './split-write.ts'

export type Written = StatementResult & { readonly time: HybridTime; readonly table: Table }

/**
 * Plans and applies a write to the table that `target` names; `accept` can throw to refuse that table. If the
 * name referred to another table when an earlier attempt was applied, the write goes there to get its original
 * result.
 */
export async function writeOnce(
  call: Call,
  target: OfTable,
  planner: Planner,
  accept: (current: Table) => Table = (current) => current,
): Promise<Written> {
  const catalog = await call.catalog.read()
  const fenced =
    (call.requestId ?? call.writeId) === undefined
      ? null
      : await fenceFormerTargets(call, catalog, target, (former) => receiptIn(call, former, planner))
  const table = fenced?.applied?.table ?? accept(findTable(catalog, call, target))
  const plan = planOrReject(call, table, planner)
  const found = await tagOf(call, table, planner, plan)
  const tag = found === null || fenced === null ? found : { ...found, catalogVersion: catalog.version }
  call.tracked?.onWrite(table, plan.shards)
  await declareGivenKeys(call, table, plan)
  await bindReferences(call, table)
  const write = new SplitWrite(call, table, planner, plan, tag)
  let effects: readonly AppliedEffect[]
  try {
    effects = await write.apply()
  } catch (error) {
    if (isFrozen(error) && (await awaitReplacement(call, plan.related?.map((one) => one.table) ?? [table])))
      return writeOnce(call, target, planner, accept)
    throw await explainPartialWrite(call, table, error)
  }
  const time = effects.reduce((latest, effect) => (effect.time > latest ? effect.time : latest), 0n)
  const result = { time, table, ...write.plan.summarize(effects) }
  return plan.countDeleted === undefined
    ? result
    : { ...result, count: await plan.countDeleted(call.reader, effects) }
}

/** The library never reuses a request ID, so its tag need not cover the content. A Milvus client chooses its own IDs. */
function tagOf(
  call: Call,
  table: Table,
  planner: Planner,
  plan: RowPlan,
): Promise<RequestTag | null> | RequestTag | null {
  if (call.requestId !== undefined) return { id: changeReceipt(call), delivery: null }
  const { writeId, sender } = call
  if (writeId !== undefined) return explicitTag(call, writeId, ...taggedContent(call, table, planner, plan))
  if (!plan.infersTag || sender === undefined) return null
  return inferredTag(call, sender, ...taggedContent(call, table, planner, plan))
}

function isFrozen(error: unknown): boolean {
  return error instanceof StorageError && error.name === 'collectionRebuilding'
}

/**
 * Returns the error to report for a failed write, which is usually `error`. If a restore replaced the table after only
 * some shards had applied the write, no retry can complete it, and the returned error says so.
 */
async function explainPartialWrite(call: Call, table: Table, error: unknown): Promise<unknown> {
  if (!(error instanceof StorageError && error.name === 'partlyWritten' && isFrozen(error.cause)))
    return error
  // A failure of the wait must not take the place of `error`, which says that rows were written.
  const isReplaced = await awaitReplacement(call, [table])
    .then((hasEnded) => hasEnded && newestVersion(call, table).temporary !== undefined)
    .catch(() => false)
  if (!isReplaced) return error
  return storageError('partlyWritten', {
    message: `table ${table.name} was replaced during the write: its previous rows have a part of it, and the restored rows have none`,
    hint: 'Repeat the write as a new request.',
    cause: new TableReplaced(),
  })
}

/**
 * Returns the ID under which `table` would have stored this request's receipt. The ID depends on how that table
 * encodes the rows, so it is undefined if they are invalid there.
 */
async function receiptIn(call: Call, table: Table, planner: Planner): Promise<string | undefined> {
  const plan = planIfValid(call, table, planner)
  if (plan === null) return undefined
  return (await tagOf(call, table, planner, plan))?.id
}
