/** The row statements of one attempt of a transaction, and the changes that its later statements must see. */

import type { Id, Row } from '../../api/api.ts'
import { invalidArgument, STATEMENTS_MAX } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Observed, Preview, Statement } from '../../api/operations/transaction-operations.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { type ResultRows, unpackRows } from '../../api/packed-rows.ts'
import { stagedIds } from '../../api/staged-writes.ts'
import { partsOf } from '../../api/write-arguments.ts'
import { toWideJson } from '../../base/wide-json.ts'
import { WatchIndex } from '../../collections/shard/watch-index.ts'
import type { Transport } from '../transport.ts'
import type { Layouts } from './layouts.ts'

/** A null `row` is deleted. */
type OwnRow = { readonly id: Id; readonly row: Row | null }
type OwnRows = { readonly rows: Map<string, OwnRow>; readonly index: WatchIndex<string> }
/** The staged writes to a collection that `OwnRows` does not include yet. */
type Staged = {
  readonly changes: RowChange[]
  readonly ids: Set<string>
  previews?: Promise<void> | undefined
}

/** Sending this many earlier rows costs less than finding out which of them a statement needs. */
const SENT_ROWS_MAX = 8
const PARTIAL_PREVIEWS_MAX = 2

/** Names of what an attempt has read and written, by which the transactions of one handle queue after a conflict. */
export type Touched = { readonly read: Set<string>; readonly written: Set<string> }

export class TransactionRows {
  readonly statements: (readonly [Statement, Observed | 'staged'])[] = []
  readonly #transport: Pick<Transport, 'call'>
  readonly #touched: Touched
  /** By collection ID, because a name and an alias may refer to the same one. */
  readonly #own = new Map<number | undefined, OwnRows>()
  readonly #collections = new Map<string, number>()
  readonly #layouts: Layouts
  readonly #mayStage: boolean
  readonly #staged = new Map<number | undefined, Staged>()
  /** The IDs of the rows that the attempt has read or written, and has not deleted. */
  readonly #present = new Map<number, Set<unknown>>()

  constructor(transport: Pick<Transport, 'call'>, touched: Touched, layouts: Layouts, mayStage: boolean) {
    this.#transport = transport
    this.#touched = touched
    this.#layouts = layouts
    this.#mayStage = mayStage
  }

  /** Reads may run concurrently. A write must run alone. */
  async run(statement: Statement): Promise<unknown> {
    if (this.statements.length >= STATEMENTS_MAX)
      throw invalidArgument(
        `a transaction has at most ${STATEMENTS_MAX} calls on collections; pass many rows to one call`,
      )
    const staged = statement[0] === 'Query' ? null : this.#stage(statement)
    if (staged !== null) return staged
    const [method, name] = statement
    const [known, ids] = [this.#collections.get(name), idsReadBy(statement)]
    const earlier = this.#staged.get(known)
    if (
      earlier !== undefined &&
      (method !== 'Query' || ids === null || ids.some((id) => earlier.ids.has(id)))
    )
      await (earlier.previews ??= this.#previewStaged(earlier, known))
    const own = this.#own.get(this.#collections.get(name))
    const preview = await this.#preview(statement, own, ids)
    const { collection } = preview
    this.#learn(statement, preview)
    if (known === undefined && (this.#own.has(collection) || this.#staged.has(collection)))
      return this.run(statement)
    this.statements.push([statement, preview.observed])
    const filters = ids === null && method === 'Query' ? [toWideJson(statement)] : []
    for (const id of ids ?? filters) this.#touched.read.add(`${collection} ${id}`)
    if (preview.error !== undefined) throw new HoldfastError(preview.error)
    this.#remember(statement, preview)
    if (method !== 'Query') this.#setPresent(collection, preview.written?.ids ?? [], method !== 'Delete')
    const key = this.#layouts.get(name)?.layout.key
    if (method !== 'Query' || key === undefined || typeof preview.result === 'number') return preview.result
    const rows = unpackRows(preview.result as ResultRows)
    this.#setPresent(
      collection,
      rows.map((row) => row[key]),
      true,
    )
    return rows
  }

  /** Returns the result of a write that needs no preview, or else null. */
  #stage(change: RowChange): Id[] | number | null {
    const { method, collection: name, rows, options } = partsOf(change)
    const entry = this.#layouts.get(name)
    if (!this.#mayStage || !entry?.previewed.has(method)) return null
    const { collection, layout } = entry
    const ids = stagedIds(change, layout, this.#present.get(collection))
    if (ids === null) return null
    const isPut = method === 'Insert' || method === 'Upsert'
    // `stagedIds` has checked the required fields of an update, whatever the schema.
    this.statements.push([isPut ? change : [method, name, rows as Id[], undefined, options], 'staged'])
    const staged: Staged = this.#staged.get(collection) ?? { changes: [], ids: new Set() }
    this.#staged.set(collection, staged)
    this.#collections.set(name, collection)
    staged.changes.push(change)
    for (const id of ids) {
      staged.ids.add(String(id))
      this.#touched.written.add(`${collection} ${id}`)
    }
    this.#setPresent(collection, ids, method !== 'Delete')
    return isPut ? ids : ids.length
  }

  /** Obtains the rows of the staged writes for a statement that may depend on them. The commit still checks their staged results. */
  async #previewStaged(staged: Staged, collection: number | undefined): Promise<void> {
    try {
      for (let [change] = staged.changes; change !== undefined; [change] = staged.changes) {
        const own = this.#own.get(this.#collections.get(partsOf(change).collection))
        const preview = await this.#preview(change, own, idsReadBy(change))
        this.#learn(change, preview)
        this.#remember(change, preview)
        staged.changes.shift()
      }
      this.#staged.delete(collection)
    } finally {
      staged.previews = undefined
    }
  }

  #learn(statement: Statement, preview: Preview): void {
    const [, name] = statement
    this.#collections.set(name, preview.collection)
    this.#layouts.learn(statement, preview)
  }

  #setPresent(collection: number, ids: readonly unknown[], isPresent: boolean): void {
    const present = this.#present.get(collection) ?? new Set()
    this.#present.set(collection, present)
    for (const id of ids)
      if (isPresent) present.add(id)
      else present.delete(id)
  }

  /** Sends only the earlier changes on which the statement turns out to depend. */
  async #preview(
    statement: Statement,
    own: OwnRows | undefined,
    ids: readonly string[] | null,
  ): Promise<Preview> {
    const [, name] = statement
    const send = (keys: Iterable<string>, isPartial = false): Promise<Preview> => {
      const visible = [...keys].flatMap((id) => own?.rows.get(id) ?? [])
      const rows = visible.flatMap(({ row }) => (row === null ? [] : [row]))
      const deleted = visible.flatMap(({ id, row }) => (row === null ? id : []))
      return this.#transport.call(
        'preview',
        statement,
        rows,
        deleted,
        isPartial,
        this.#layouts.get(name)?.layout.catalogVersion ?? 0,
      )
    }
    if (own === undefined || ids !== null) return send(ids ?? [])
    const sent = new Set<string>()
    for (let round = 0; round < PARTIAL_PREVIEWS_MAX && own.rows.size > SENT_ROWS_MAX; round++) {
      const preview = await send(sent, true)
      const { watches = [] } = preview
      if (!watches.every((one) => one !== 'all')) break
      const missing = own.index.find(watches.flat()).filter((id) => !sent.has(id))
      if (missing.length === 0) return preview
      for (const id of missing) sent.add(id)
    }
    return send(own.rows.keys())
  }

  #remember([method, , given]: Statement, { collection, written }: Preview): void {
    if (written === undefined) return
    const own = this.#own.get(collection) ?? {
      rows: new Map<string, OwnRow>(),
      index: new WatchIndex<string>(),
    }
    this.#own.set(collection, own)
    own.index.add(written.ids.map(String), (field) => written.hashes.find(([id]) => id === field)?.[1])
    const skipped = new Set(written.skipped)
    const rows =
      written.rows ??
      (method === 'Insert' || method === 'Upsert' ? given.filter((_, at) => !skipped.has(at)) : undefined)
    for (const [at, id] of written.ids.entries()) {
      own.rows.set(String(id), { id, row: rows === undefined ? null : { ...rows[at], [written.key]: id } })
      this.#touched.written.add(`${collection} ${id}`)
    }
  }
}

/** The keys of the only rows on which the statement's result can depend. Null if it may depend on any. */
function idsReadBy(statement: Statement): readonly string[] | null {
  if (statement[0] === 'Insert' || statement[0] === 'Upsert') {
    const { onConflict, strictFields } = partsOf(statement).options
    return (onConflict ?? 'replace') === 'replace' && strictFields === undefined ? [] : null
  }
  const ids = selectionOf(statement)
  const isCanonical = (id: unknown): boolean =>
    typeof id === 'string' ? id.isWellFormed() : typeof id === 'bigint' || Number.isSafeInteger(id)
  return Array.isArray(ids) && ids.every(isCanonical) ? ids.map(String) : null
}

/** The IDs or the filter. */
function selectionOf(statement: Statement): unknown {
  if (statement[0] !== 'Query') return partsOf(statement).rows
  const [, , , [selection]] = statement
  return selection
}
