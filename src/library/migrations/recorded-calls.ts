/**
 * Records a step's schema changes in the journal, so that a repeated step skips them. Each is idempotent, but a sequence is not:
 * "drop a, add a, backfill a" would erase the backfilled values.
 */
import type { FieldHistory } from '../../api/operations/alter-operations.ts'
import { sha256Hex } from '../../base/checksum.ts'
import { toWideJson } from '../../base/wide-json.ts'
import { hasCode } from '../queues/queue-calls.ts'
import type { Transport } from '../transport.ts'
import { runningStep } from './running-step.ts'

type Caller = Pick<Transport, 'call'>

/** Null if the collection does not exist, or the node predates schema changes. */
export async function historyOf(transport: Caller, collection: string): Promise<FieldHistory | null> {
  try {
    return await transport.call('fieldHistory', collection)
  } catch (error) {
    if (hasCode(error, 'collectionNotFound') || hasCode(error, 'unimplemented')) return null
    throw error
  }
}

/** A record does not cover a collection that the step has dropped and created again. */
export function scopedKey(key: string, history: FieldHistory | null): string {
  return `${key} ${history?.createdMs ?? 0}`
}

/** For operations whose first argument is a collection. A skipped call resolves with undefined. */
export function recording(transport: Caller): Caller {
  const call = async (...[operation, ...args]: Parameters<Caller['call']>): Promise<unknown> => {
    const step = runningStep.getStore()
    if (step === undefined || step.hasEnded) return transport.call(operation, ...args)
    const collection = args[0] as string
    // The key covers the arguments, so a failed step can be edited.
    const key = step.nextKey(operation, sha256Hex(new TextEncoder().encode(toWideJson(args))))
    const before = await historyOf(transport, collection)
    if (before !== null && (await step.isRecorded(scopedKey(key, before)))) return undefined
    step.signal.throwIfAborted()
    const result = await transport.call(operation, ...args)
    await step.record(scopedKey(key, before ?? (await historyOf(transport, collection))))
    return result
  }
  return { call: call as Caller['call'] }
}
