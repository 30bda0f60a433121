/** The replies of `/data/api/`. Stored data arrives as text for display, so that no integer or byte is lost in JSON. */

/** `to` is absent if the parent does not exist yet. */
export type ReferenceView = {
  readonly from: readonly string[]
  readonly table: string
  readonly to?: readonly string[] | undefined
  readonly onDelete: string
}

export type KeySummary = {
  /** The key as displayed. Requests identify the key by the same text. */
  readonly key: string
  readonly type: string
  readonly size: number
  readonly ttlMs: number | null
}

/** An element of a key, or a field of a row. If `isCut`, the request's `whole` parameter takes its position and returns all of it. */
export type Entry = { readonly cells: readonly string[]; readonly isCut: boolean }

/** Leads from a row to the rows that `filter` selects in `table`. `fields` are the child's, and `id` names a parent row. */
export type LinkView = {
  readonly to: 'parent' | 'children'
  readonly table: string
  readonly fields: readonly string[]
  readonly filter: string
  readonly id?: string
}

export type RowSummary = {
  readonly id: string
  readonly score?: string
  readonly cells: readonly string[]
  /** The text around the first match of a text search. The parts at odd positions are matches. */
  readonly excerpt?: { readonly column: string; readonly parts: readonly string[] }
}

export type RowsView = {
  readonly columns: readonly string[]
  readonly rows: readonly RowSummary[]
  readonly searchFields: readonly { readonly name: string; readonly isText: boolean }[]
  /** The field that was searched; null for a query. */
  readonly field: string | null
  readonly cursor: string | null
}

export type FieldView = {
  readonly name: string
  readonly type: string
  readonly declaredType?: string
  readonly isSortable?: boolean
  readonly isFullText?: true
  readonly attributes: readonly string[]
  readonly declaredAttributes?: readonly string[]
  readonly description: string
  readonly index: { readonly type: string; readonly metric: string | null } | null
}

/** `cursor` requests the next page, and is null on the last one. */
export type DataReplies = {
  readonly session: { readonly user: string; readonly mayOpenCluster: boolean }
  readonly keys: {
    readonly keys: readonly KeySummary[]
    readonly cursor: string | null
    /** The number of keys still needed to fill the page. The next request passes it as `limit`. */
    readonly missing: number
    /** How much of the keyspace precedes the cursor. */
    readonly percent: number
  }
  readonly value: KeySummary & {
    readonly columns: readonly string[]
    readonly entries: readonly Entry[]
    readonly cursor: string | null
  }
  readonly databases: readonly string[]
  readonly collections: readonly string[]
  readonly schema: {
    readonly description: string
    readonly fields: readonly FieldView[]
    readonly unique?: readonly string[]
    readonly indexes?: readonly string[]
    readonly references?: readonly ReferenceView[]
  }
  readonly count: number
  /** A query, or a search if the request has `text` or `like`. */
  readonly rows: RowsView
  /** The name and the value of every field of one row; none if the row does not exist. */
  readonly row: { readonly fields: readonly Entry[]; readonly links: readonly LinkView[] }
}
