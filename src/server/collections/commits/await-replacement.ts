/**
 * A rebuild freezes a collection for as long as it copies, so its writers get an error. A restore in place uses the same fence for
 * only a few log entries, so the gateway waits for the switch and plans the refused write again. The lease of the staging collection
 * bounds the wait.
 */

import {
  type Collection,
  type Collections,
  collectionNamed,
  collectionWithId,
} from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import { sleep } from '../../../env/clock.ts'
import type { Call } from '../service/call.ts'

const POLL_MS = 20

/** The cause of a `partlyWritten` that no retry of the request can complete, because its receipts tie it to the sealed shards. */
export class CollectionReplaced extends Error {}

/**
 * Call after a frozen shard has refused a write that was planned on the collections `planned`. Resolves with true once their
 * replacement has ended, and with false if a rebuild has frozen the shard.
 */
export async function awaitReplacement(call: Call, planned: readonly Collection[]): Promise<boolean> {
  for (; ; await sleep(call.clock, POLL_MS)) {
    const catalog = await call.catalog.read()
    // A client that has disconnected retries through another node.
    call.signal?.throwIfAborted()
    const states = planned.map((collection) => replacementOf(catalog, collection))
    if (!states.includes('running')) return states.includes('ended')
  }
}

function replacementOf(catalog: Collections, planned: Collection): 'none' | 'running' | 'ended' {
  const current = collectionWithId(catalog, planned.id)
  if (current === null) return 'none'
  if (current.stagingId !== undefined)
    return isRestored(collectionWithId(catalog, current.stagingId)) ? 'running' : 'none'
  if (current.temporary !== undefined) {
    const successor = collectionNamed(catalog, planned.database, planned.name)
    return successor?.id !== planned.id && isRestored(successor) ? 'ended' : 'none'
  }
  // An abort raises the revision, with which a new plan passes the fence.
  return constraintsOf(current).revision > constraintsOf(planned).revision ? 'ended' : 'none'
}

function isRestored(collection: Collection | null): boolean {
  return collection?.restoredNext !== undefined
}
