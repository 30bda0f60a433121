/**
 * Intercepts the calls that bypass `tx` in a transaction's callback. Every attempt would repeat such a write, and an abort
 * would not undo it, so the handle refuses it.
 *
 * A read may belong to another request that has only inherited the callback's async context. It therefore runs as it would
 * anywhere else, and the handle only records it for the commit to check (outside-reads.ts).
 */
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Operations } from '../../api/operations/table.ts'
import { isRecorded } from '../migrations/schema-calls.ts'
import { currentCallback } from './callback-context.ts'
import { isPublish, mayWriteKeys } from './key-commands.ts'
import { commandsOf, type Reader } from './outside-reads.ts'

export const INHERITED_CONTEXT: string =
  'A shared cache, limiter or logger can pass its async context on to the work of other requests.'

/** Refuses a call of a running callback, or sends and records it. Returns null if the caller must send it as usual. */
export function interceptInCallback(
  reader: Reader,
  call: readonly [keyof Operations, ...unknown[]],
): Promise<never> | null {
  const callback = currentCallback(reader.origin)
  if (callback === undefined) return null
  const [operation, ...args] = call
  const effect = effectOf(operation, args)
  return (
    effect === null ? callback.reads.run(reader, operation, args) : refuse(effect)
  ) as Promise<never> | null
}

/** Whether a call may change rows, keys or queues. A transaction that only reads sends a commit too, to validate its reads. */
export function isWrite(operation: keyof Operations, args: readonly unknown[]): boolean {
  if (operation === 'change' || operation === 'procedure' || commandsOf(operation, args).some(mayWriteKeys))
    return true
  if (operation === 'commit') return (args as Parameters<Operations['commit']>)[2].length > 0
  if (operation !== 'transact') return false
  const [, , statements, { isAborted }] = args as Parameters<Operations['transact']>
  return isAborted !== true && statements.some(([[method]]) => method !== 'Query')
}

/** Names the effect of a call, or returns null if it has none. */
function effectOf(operation: keyof Operations, args: readonly unknown[]): string | null {
  if (isWrite(operation, args)) return operation === 'transact' ? 'a write of db.transaction()' : 'a write'
  if (commandsOf(operation, args).some(isPublish)) return 'publish()'
  const changesSchema =
    isRecorded(operation) || operation.startsWith('rebuild.') || operation === 'snapshots.collectGarbage'
  return changesSchema ? `the schema call ${operation}` : null
}

function refuse(effect: string): Promise<never> {
  return Promise.reject(
    new HoldfastError({
      code: 'parameterInvalid',
      message: `${effect} outside tx is not part of the transaction whose callback is running; write through tx, or wrap the call in db.outside() if it is independent or has only inherited the callback's async context`,
      hint: `Use tx.table(table), tx.keys, tx.enqueue() or tx.command(), or make the call before or after the transaction. ${INHERITED_CONTEXT}`,
    }),
  )
}
