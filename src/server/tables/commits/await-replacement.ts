/**
 * A frozen shard refuses writes, and two operations freeze one. A rebuild does so for as long as it copies rows, so its
 * writers get an error. A replacement, which is a restore in place, does so for only a few log entries, so its writers
 * should not fail.
 *
 * After a refusal, the gateway therefore reads the catalog to find the cause. If it is a replacement, the gateway waits
 * for its end and plans the write again. The wait is bounded, because a replacement is aborted when its lease expires.
 */

import { storageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import { type Table, type Tables, tableNamed, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { Call } from '../call/call.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'

const POLL_MS = 20

/**
 * Marks a `partlyWritten` error as final. Some shards applied the write before the table was replaced. A retry would find
 * their receipts and return to the old table, whose other shards accept no more writes.
 */
export class TableReplaced extends Error {}

/**
 * Waits until none of the tables of a refused frame is being replaced. Resolves with null once a replacement has ended, so that
 * the caller can plan its write again. Throws `collectionRebuilding` if there was none, as when a rebuild has frozen the shard.
 */
export async function awaitReplacement(call: Call, attempts: readonly ShardAttempt[]): Promise<null> {
  for (; ; await sleep(call.clock, POLL_MS)) {
    const catalog = await call.catalog.read()
    // Stop waiting if the client has disconnected. It retries through another node.
    call.signal?.throwIfAborted()
    const states = attempts.map(({ table }) => replacementOf(catalog, table))
    if (states.includes('running')) continue
    if (states.includes('ended')) return null
    throw storageError('collectionRebuilding')
  }
}

/**
 * Throws if another table has taken the place of `planned`, whose shards would refuse the rest of a write that some of them have
 * applied. After a restore, no retry can complete that write either, and the error says so.
 */
export function refuseReplaced(catalog: Tables, planned: Table): void {
  const temporary = tableWithId(catalog, planned.id)?.temporary
  if (temporary === undefined || temporary.source !== undefined || planned.temporary !== undefined) return
  if (replacementOf(catalog, planned) !== 'ended') throw storageError('collectionRebuilding')
  throw storageError('partlyWritten', {
    message: `table ${planned.name} was replaced during the write: its previous rows have a part of it, and the restored rows have none`,
    hint: 'Repeat the write as a new request.',
    cause: new TableReplaced(),
  })
}

/** Returns the state of any replacement of `planned`, which is the table as it was when the write was planned. */
function replacementOf(catalog: Tables, planned: Table): 'none' | 'running' | 'ended' {
  const current = tableWithId(catalog, planned.id)
  if (current === null) return 'none'
  if (current.stagingId !== undefined)
    return isRestored(tableWithId(catalog, current.stagingId)) ? 'running' : 'none'
  // After a switch, the old table is temporary, and another table has its name.
  if (current.temporary !== undefined) {
    const successor = tableNamed(catalog, planned.database, planned.name)
    return successor?.id !== planned.id && isRestored(successor) ? 'ended' : 'none'
  }
  // An aborted replacement raises the table's revision. The shard accepts a write that is planned with the new one.
  return constraintsOf(current).revision > constraintsOf(planned).revision ? 'ended' : 'none'
}

function isRestored(table: Table | null): boolean {
  return table?.restoredNext !== undefined
}
