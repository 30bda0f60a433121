/**
 * The layer of a handle that intercepts the calls which bypass `tx` in a transaction's callback. Every attempt would repeat
 * such a write, and an abort would not undo it, so the layer refuses it.
 *
 * A read may belong to another request that has only inherited the callback's async context. It therefore runs as it would
 * anywhere else, and the layer only records it for the commit to check (outside-reads.ts).
 */
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Operations } from '../../api/operations/table.ts'
import { isRecorded, type Send } from '../migrations/schema-calls.ts'
import type { BatchingTransport } from '../queues/add-batches.ts'
import type { Origin } from '../transport.ts'
import { currentCallback } from './callback-context.ts'
import { isPublish, mayWriteKeys } from './key-commands.ts'
import { commandsOf, type Reader } from './outside-reads.ts'

export const INHERITED_CONTEXT: string =
  'A shared cache, limiter or logger can pass its async context on to the work of other requests.'

/** Wraps the transport in place. */
export function interceptCallbacks(transport: BatchingTransport, origin: Origin): BatchingTransport {
  const inner = { ...transport } as Required<BatchingTransport>
  const send = inner.call as Send
  const intercept = (reader: Reader, operation: keyof Operations, args: unknown[]): Promise<never> | null => {
    const callback = currentCallback(origin)
    if (callback === undefined) return null
    const effect = effectOf(operation, args)
    return (effect === null ? callback.reads.run(reader, operation, args) : refuse(effect)) as Promise<never>
  }
  const reader = { origin, send }
  const call: Send = (operation, ...args) => intercept(reader, operation, args) ?? send(operation, ...args)
  const addJob: BatchingTransport['addJob'] = (command) =>
    currentCallback(origin) === undefined ? inner.addJob(command) : refuse('a write')
  const attempt: BatchingTransport['attempt'] = (words, keepsWaiting) => {
    const sendAttempt: Send = (operation, ...args) =>
      operation === 'command' ? inner.attempt(words, keepsWaiting) : send(operation, ...args)
    return intercept({ origin, send: sendAttempt }, 'command', [words]) ?? inner.attempt(words, keepsWaiting)
  }
  return Object.assign(transport, { call, addJob, attempt })
}

/** Whether a call may change rows, keys or queues. A transaction that only reads sends a commit too, to validate its reads. */
export function isWrite(operation: keyof Operations, args: readonly unknown[]): boolean {
  if (operation === 'change' || commandsOf(operation, args).some(mayWriteKeys)) return true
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
