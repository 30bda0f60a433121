/** The node's side of the writes that a client stages without a preview (docs/internals/design/transactions.md). */

import { toWideJson } from '../../base/wide-json.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import type { RowRequest } from '../../server/collections/service/commit-plan.ts'
import type { Amount } from '../../server/collections/service/increments.ts'
import { deleteByKey, updateByKey } from '../../server/collections/service/keyed-writes.ts'
import type { Planner } from '../../server/collections/service/mutation.ts'
import type { Id, Row, RowKey } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { areKeys, STAGED_ROWS_MAX } from '../staged-writes.ts'
import { partsOf } from '../write-arguments.ts'
import { rowSource } from './row-encoding.ts'
import { idInKey, storedIds } from './row-keys.ts'
import type { ServiceClient } from './service-client.ts'
import { type RowChange, requestOf } from './write-operations.ts'

/** Consecutive staged writes of one shape, which execute as one statement. Each row or ID must change exactly one row. */
export class StagedRun {
  readonly #changes: RowChange[] = []
  /** For an update or delete, the key with each ID, and the position of the change that names it. */
  readonly #ids = new Map<unknown, readonly [RowKey, number]>()
  #shape = ''
  #count = 0

  constructor(first: RowChange) {
    this.add(first)
  }

  /** False if the change must start another run. */
  add(change: RowChange): boolean {
    const shape = shapeOf(change)
    const { method, rows } = partsOf(change) as { method: string; rows: readonly Id[] }
    const ids = method === 'Update' || method === 'Delete' ? rows : []
    const fits =
      shape === this.#shape &&
      this.#count + rows.length <= STAGED_ROWS_MAX &&
      !ids.some((id) => this.#ids.has(idInKey(id)))
    if (!fits && this.#changes.length > 0) return false
    for (const id of ids) this.#ids.set(idInKey(id), [id, this.#changes.length])
    this.#changes.push(change)
    this.#shape = shape
    this.#count += rows.length
    return true
  }

  toRequest(caller: ServiceClient, member: RowRequest['member']): RowRequest {
    const { method, collection, required, options } = partsOf(this.#changes[0] as RowChange)
    const rows = this.#changes.flatMap((change) => partsOf(change).rows as readonly unknown[])
    const request = requestOf(caller, [method, collection, rows, required, options] as RowChange, {
      kind: 'transaction',
    })
    return Object.assign(request, {
      member,
      planner: this.#ids.size === 0 ? request.planner : this.#planByKey,
      output: (_, { count }) => count,
      isExpected: (_, count) => count === this.#count,
    } satisfies Partial<RowRequest>)
  }

  readonly #planByKey: Planner = (call, collection) => {
    const { name } = primaryKeyOf(collection.schema)
    const named = [...this.#ids.values()]
    const ids = storedIds(
      collection.schema,
      named.map(([key]) => key),
    )
    const all = this.#changes.map((change) => partsOf(change).options)
    const { method, required, options } = partsOf(this.#changes[0] as RowChange)
    if (!areKeys(collection.schema, ids) || options.changes?.[name] !== undefined)
      throw invalidArgument(
        `a staged write must name its rows by the primary key '${name}', and cannot change it`,
      )
    if (method === 'Delete') return deleteByKey(ids)(call, collection)
    const amounts = (options.increments ?? []).map(
      ([field], at) => [field, all.map(({ increments }) => increments?.[at]?.[1] as Amount)] as const,
    )
    return updateByKey(
      new Map(named.map(([, position], at) => [ids[at] as Id, position])),
      rowSource(
        all.map(({ changes = {} }): Row => changes),
        required,
      ),
      amounts,
    )(call, collection)
  }
}

/** Equal for changes that differ only in their rows and values. It also validates the structure of the change. */
function shapeOf(change: RowChange): string {
  const invalid = (): Error =>
    invalidArgument(`a staged write is a row change with 1 to ${STAGED_ROWS_MAX} rows or IDs`)
  if (!Array.isArray(change as unknown)) throw invalid()
  const { method, collection, rows, required, options } = partsOf(change)
  if (
    !Array.isArray(rows) ||
    rows.length === 0 ||
    rows.length > STAGED_ROWS_MAX ||
    !isPlainObject(options as unknown)
  )
    throw invalid()
  const { changes = {}, increments = [], ...others } = options
  if (
    !isPlainObject(changes) ||
    !Array.isArray(increments as unknown) ||
    !increments.every((one) => typeof one?.[0] === 'string')
  )
    throw invalid()
  const assigned = Object.keys(changes).map((name) => [
    name,
    changes[name] === null,
    changes[name] === undefined,
  ])
  return toWideJson([method, collection, required, others, assigned, increments.map(([name]) => name)])
}
