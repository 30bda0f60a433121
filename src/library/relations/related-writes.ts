/**
 * The write methods of a handle with references. A write that concerns one runs in a transaction of its own, and any other
 * goes straight to the node. Through `tx.table()`, the attempt calls the same `Enforcer`.
 */

import type { Collection, Database } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { ChangeResult, RowChange } from '../../api/operations/write-operations.ts'
import { droppable, signalOf } from '../abortable.ts'
import { copyOf } from '../copy-values.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { awaitedByStep } from '../migrations/running-step.ts'
import { createCollection } from '../tables/collections.ts'
import { ENFORCE, type Enforcer, type Enforcing } from '../tables/declaration.ts'
import { sendChange } from '../tables/row-changes.ts'
import { historyOf } from '../tables/table-history.ts'
import { traced } from '../tracing.ts'
import { EnforcedWrite } from './enforce-references.ts'
import { childReferences, expiringParent, parentReferences } from './references.ts'
import type { RelatedCalls } from './related-calls.ts'
import type { Table } from './relation-graph.ts'

const SIZE_CODES: readonly string[] = ['parameterTooLarge', 'requestTooLarge', 'memoryExhausted']
/** The limits that the node and the handle report as `parameterInvalid`. */
const LIMIT_MESSAGE = /^a transaction has at most|result size limit|split it/
const CASCADE_HINT =
  'Nothing was deleted. Delete the children first, in batches with the option limit, and then their parent.'

/** Undefined if the table has no reference. */
export function enforcerOf(transport: HandleTransport, table: Table): Enforcer | undefined {
  const references = [...table.parents, ...table.children]
  if (references.length === 0) return undefined
  // A handle need not declare `expiryField`, so the first write asks the node. The next write repeats a check that
  // has failed, or has not found a parent table.
  let expiryCheck: Promise<void> | undefined
  const checkExpiry = async (): Promise<void> => {
    try {
      for (const reference of new Map(references.map((one) => [one.target, one])).values()) {
        const history = await historyOf(transport, reference.target.handle.name)
        if (history?.expires) throw expiringParent(reference)
        if (history === null) expiryCheck = undefined
      }
    } catch (error) {
      expiryCheck = undefined
      throw error
    }
  }
  return {
    concerns: (change) => childReferences(table, change).length + parentReferences(table, change).length > 0,
    async run(change, run) {
      await (expiryCheck ??= checkExpiry())
      return new EnforcedWrite(run).run(table, change).catch(explainLimit(change))
    },
  }
}

export type WriteContext = {
  readonly transport: HandleTransport
  readonly transact: Database['transaction']
  readonly calls: RelatedCalls
}

/** The methods that replace those of the table's handle. */
export function relatedWrites(
  { transport, transact, calls }: WriteContext,
  table: Table,
  enforcer: Enforcer,
): Partial<Collection> {
  const send = async (change: RowChange, options: unknown): Promise<ChangeResult> => {
    if (!enforcer.concerns(change)) return sendChange(droppable(transport, options), change)
    const signal = signalOf(options)
    const result = calls.track(() =>
      transact((tx) => (tx as Enforcing)[ENFORCE](enforcer, change), { signal }),
    )
    return (await awaitedByStep(result).catch(explainLimit(change))) as ChangeResult
  }
  const { name } = table.handle
  const handle = createCollection(transport, name, table.declaration, { send, copy: copyOf })
  // A method that no reference concerns stays, so that an application's wrapper around it still runs.
  const mayAssign = table.parents.length > 0 || parentReferences(table, ['Upsert', name, [], []]).length > 0
  const replaced = [
    ...(mayAssign ? ['insert', 'upsert', 'update', 'updateMany'] : []),
    ...(table.children.length > 0 ? ['delete', 'deleteMany'] : []),
  ]
  const methods = Object.entries(handle).filter(([method]) => replaced.includes(method))
  return traced('collection', Object.fromEntries(methods), name)
}

/** Tells the caller of a delete what to do if its cascade exceeds a limit of the transaction. */
function explainLimit([method, name]: RowChange): (error: unknown) => never {
  return (error) => {
    if (method !== 'Delete' || !(error instanceof HoldfastError) || error.hint === CASCADE_HINT) throw error
    const { code, message } = error
    if (!SIZE_CODES.includes(code) && !LIMIT_MESSAGE.test(message)) throw error
    throw new HoldfastError({
      code,
      message: `the delete from '${name}' and its cascade exceed one transaction: ${message}`,
      hint: CASCADE_HINT,
    })
  }
}
