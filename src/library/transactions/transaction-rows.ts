/** The row statements of one attempt of a transaction, and the changes that its later statements must see. */
import type { Id, Row } from '../../api/api.ts'
import { invalidArgument, STATEMENTS_MAX } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Observed, Preview, Statement } from '../../api/operations/transaction-operations.ts'
import { toWideJson } from '../../base/wide-json.ts'
import { WatchIndex } from '../../collections/shard/watch-index.ts'
import type { Transport } from '../transport.ts'

/** A null `row` is deleted. */
type OwnRow = { readonly id: Id; readonly row: Row | null }
type OwnRows = { readonly rows: Map<string, OwnRow>; readonly index: WatchIndex<string> }

/** Sending this many earlier rows costs less than finding out which of them a statement needs. */
const SENT_ROWS_MAX = 8
const PARTIAL_PREVIEWS_MAX = 2

/** Names of what an attempt has read and written, by which the transactions of one handle queue after a conflict. */
export type Touched = { readonly read: Set<string>; readonly written: Set<string> }

export class TransactionRows {
  readonly statements: (readonly [Statement, Observed])[] = []
  readonly #transport: Pick<Transport, 'call'>
  readonly #touched: Touched
  /** By collection ID, because a name and an alias may refer to the same one. */
  readonly #own = new Map<number | undefined, OwnRows>()
  readonly #collections = new Map<string, number>()

  constructor(transport: Pick<Transport, 'call'>, touched: Touched) {
    this.#transport = transport
    this.#touched = touched
  }

  async run(statement: Statement): Promise<unknown> {
    if (this.statements.length >= STATEMENTS_MAX)
      throw invalidArgument(
        `a transaction has at most ${STATEMENTS_MAX} calls on collections; pass many rows to one call`,
      )
    const name = statement[1]
    const [known, ids] = [this.#collections.get(name), idsReadBy(statement)]
    const preview = await this.#preview(statement, this.#own.get(known), ids)
    this.#collections.set(name, preview.collection)
    if (known === undefined && this.#own.has(preview.collection)) return this.run(statement)
    this.statements.push([statement, preview.observed])
    const filters = ids === null && statement[0] === 'Query' ? [toWideJson(statement)] : []
    for (const id of ids ?? filters) this.#touched.read.add(`${preview.collection} ${id}`)
    if (preview.error !== undefined) throw new HoldfastError(preview.error)
    this.#remember(statement, preview)
    return preview.result
  }

  /** Sends only the earlier changes on which the statement turns out to depend. */
  async #preview(
    statement: Statement,
    own: OwnRows | undefined,
    ids: readonly string[] | null,
  ): Promise<Preview> {
    const send = (keys: Iterable<string>, isPartial = false): Promise<Preview> => {
      const visible = [...keys].flatMap((id) => own?.rows.get(id) ?? [])
      const rows = visible.flatMap(({ row }) => (row === null ? [] : [row]))
      const deleted = visible.flatMap(({ id, row }) => (row === null ? id : []))
      return this.#transport.call('preview', statement, rows, deleted, isPartial)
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
  if (statement[0] === 'Insert' || statement[0] === 'Upsert')
    return (statement[4]?.onConflict ?? 'replace') === 'replace' && statement[4]?.strictFields === undefined
      ? []
      : null
  const ids: unknown = statement[0] === 'Query' ? statement[3][0] : statement[2]
  const isCanonical = (id: unknown): boolean =>
    typeof id === 'string' ? id.isWellFormed() : typeof id === 'bigint' || Number.isSafeInteger(id)
  return Array.isArray(ids) && ids.every(isCanonical) ? ids.map(String) : null
}
