/**
 * Keeps the references between the tables of a program (docs/internals/design/collections/references.md).
 *
 * As in SQL with deferred keys, a delete applies `cascade` and `setNull` at once, so that later statements see the result. The
 * checks wait until the member ends, so a commit may write a child before its parent, and the rows of a cycle in any order.
 */

import assert from 'node:assert/strict'
import type { Reference, Referrer } from '../catalog/collections.ts'
import { isCleared, isSameSet, keyFieldsOf } from '../catalog/references.ts'
import { RequestError } from '../request/request-error.ts'
import type { Task } from '../task.ts'
import { showValue } from '../values/bad-value.ts'
import type { Cell, Key } from '../values/cells.ts'
import { slotOfField } from '../values/row-block.ts'
import { storedValues } from '../values/stored-values.ts'
import type { Draft } from './draft.ts'
import { runOperation } from './operations.ts'
import type { RowFilter, RowOperation } from './program.ts'
import { Rejection } from './rejection.ts'
import { childrenOf, inBatches, type Link, linksOf, withoutParent } from './related-rows.ts'
import { type RowVersion, STEP_ROWS, TOMBSTONE, versionsOf } from './row-version.ts'
import { fieldIn, type Table } from './table.ts'

/** The most rows that the actions of one commit may delete or clear. They are all in memory, and in one log entry. */
export const ACTION_ROWS_MAX = 2_000_000

/** The versions in [from, to) of a draft, which one operation has written. */
type Written = {
  readonly draft: Draft
  readonly from: number
  readonly to: number
  readonly isAssigned: (field: number) => boolean
}
/** The values that rows of a parent no longer have. */
type Lost = { readonly parent: Draft; readonly referrer: Referrer; readonly links: readonly Link[] }

export class ReferenceKeeper {
  readonly #drafts: readonly Draft[]
  /** The writes whose rows must end with a parent. */
  #children: Written[] = []
  /** The values that must end with a parent or without children. */
  #lost: Lost[] = []
  #actionRows = 0

  /** `drafts` must include the shards of every parent and child that a write can reach, with the number of the written shard. */
  constructor(drafts: readonly Draft[]) {
    this.#drafts = drafts
  }

  /** Applies the actions for the operation that has just written the draft's versions from position `from` on. */
  *afterWrite(draft: Draft, from: number): Task<void> {
    // The list grows as the loop descends. It ends in a cycle too, because a row is deleted only once.
    const writes = [writtenSince(draft, from)]
    for (const written of writes) {
      if (written.draft.table.references.length > 0) this.#children.push(written)
      for (let first = written.from; first < written.to; first += STEP_ROWS) {
        const part = { ...written, from: first, to: Math.min(written.to, first + STEP_ROWS) }
        yield* this.#followRows(part, writes)
      }
    }
  }

  /** Throws a `Rejection` if the member's writes leave a row without its parent. */
  *check(): Task<void> {
    const [children, lost] = [this.#children, this.#lost]
    this.discard()
    for (const written of children)
      for (const rule of written.draft.table.references)
        if (rule.from.some(written.isAssigned)) yield* this.#requireParents(written, rule)
    for (const one of lost) yield* this.#requireNoOrphans(one)
  }

  /** Forgets the writes of a member that was rolled back. */
  discard(): void {
    this.#children = []
    this.#lost = []
  }

  /** Finds the values that the rows had before the write, and appends the writes of their actions to `writes`. */
  *#followRows(written: Written, writes: Written[]): Task<void> {
    const { draft: parent, from, isAssigned } = written
    const { table, own } = parent
    const isDelete = own.versions[from]?.partition === TOMBSTONE
    // No write changes a key, so only a delete can take one from its children.
    const referrers = table.referrers.filter(
      ({ to }) => isDelete || (to.some(isAssigned) && !isSameSet(to, keyFieldsOf(table))),
    )
    if (referrers.length === 0) return
    const before = yield* previousRows(written, [...new Set(referrers.flatMap(({ to }) => to))])
    for (const referrer of referrers) {
      const links = linksOf(table, before, referrer.to)
      if (!isDelete || referrer.onDelete === 'restrict') this.#lost.push({ parent, referrer, links })
      else yield* this.#applyAction({ parent, referrer, links }, writes)
    }
    if (written.to - from === STEP_ROWS) yield
  }

  *#applyAction({ parent, referrer, links }: Lost, writes: Written[]): Task<void> {
    const child = this.#draftOf(referrer.child, parent)
    if (child === undefined) return
    const isKey = isSameSet(referrer.to, keyFieldsOf(parent.table))
    for (const batch of inBatches(links)) {
      // Until its commit, a transaction may have two rows with one unique value. The other one remains the parent.
      const lost = isKey ? batch : yield* withoutParent(parent, referrer.to, batch)
      if (lost.length === 0) continue
      const from = child.own.versions.length
      const selection = childrenOf(child, referrer.from, lost)
      const action = actionOf(child.table, referrer, selection, ACTION_ROWS_MAX - this.#actionRows + 1)
      try {
        this.#actionRows += (yield* runOperation(child, action)).result
      } catch (error) {
        const isTooLarge = error instanceof RequestError && error.kind === 'parameterTooLarge'
        throw isTooLarge ? tooManyChildren(parent.table, child.table, referrer, 'a commit can hold') : error
      }
      if (this.#actionRows > ACTION_ROWS_MAX)
        throw tooManyChildren(parent.table, child.table, referrer, `the limit of ${ACTION_ROWS_MAX}`)
      if (child.own.versions.length > from) writes.push(writtenSince(child, from))
    }
  }

  *#requireParents({ draft: child, from, to }: Written, rule: Reference): Task<void> {
    const { table, own } = child
    const parent = 'id' in rule.parent ? this.#draftOf(rule.parent.id, child) : undefined
    for (let first = from; first < to; first += STEP_ROWS) {
      if (first > from) yield
      // A later statement may have changed or deleted a row, and a statement that failed was rolled back.
      const rows = own.versions
        .slice(first, Math.min(to, first + STEP_ROWS))
        .map((row) => own.latest.get(row.keyIn(table)) as RowVersion)
        .filter((row) => child.isVisible(row))
      for (const batch of inBatches(linksOf(table, rows, rule.from))) {
        const [orphan] = yield* withoutParentIn(parent, rule, batch)
        if (orphan !== undefined) throw missingParent(table, rule, parent?.table, orphan)
      }
    }
  }

  *#requireNoOrphans({ parent, referrer, links }: Lost): Task<void> {
    const child = this.#draftOf(referrer.child, parent)
    if (child === undefined) return
    const { table } = child
    for (const batch of inBatches(links)) {
      const lost = yield* withoutParent(parent, referrer.to, batch)
      if (lost.length === 0) continue
      const fields = [...new Set([table.key.id, ...referrer.from])]
      const found = yield* child.query({ filter: childrenOf(child, referrer.from, lost), fields, limit: 1 })
      const [orphan] = versionsOf(found)
      if (orphan === undefined) continue
      // The refusal holds only while that child exists.
      child.reads.add({ fields: [table.key.id], hashes: [orphan.hash(table, [table.key.id]) as number] })
      const values = describe(parent.table, referrer.to, linksOf(table, [orphan], referrer.from)[0] as Link)
      throw violation(
        table,
        referrer.from,
        `rows of '${table.name}' still refer to the row of '${parent.table.name}' with ${values}; delete or change them first`,
      )
    }
  }

  /** Undefined if the table was dropped while the program was planned. Its rules have then ended. */
  #draftOf(table: number, beside: Draft): Draft | undefined {
    return this.#drafts.find((one) => one.table.id === table && one.store.number === beside.store.number)
  }
}

/** Returns the links for which the rule's parent has no row. A parent that does not exist yet has none. */
export function* withoutParentIn(
  parent: Draft | undefined,
  rule: Reference,
  links: readonly Link[],
): Task<readonly Link[]> {
  if ('name' in rule.parent) return links
  // A parent cannot be dropped while a rule refers to it.
  return parent === undefined ? [] : yield* withoutParent(parent, rule.parent.fields, links)
}

function writtenSince(draft: Draft, from: number): Written {
  return { draft, from, to: draft.own.versions.length, isAssigned: draft.lastAssigned }
}

/** The visible rows that the written versions have replaced, with at least these fields. */
function* previousRows({ draft, from, to }: Written, fields: readonly number[]): Task<RowVersion[]> {
  const { table, store, own } = draft
  const rows: RowVersion[] = []
  const keys: Key[] = []
  for (let at = from; at < to; at++) {
    const previous = own.replacedAt(at)
    if (previous === undefined) keys.push((own.versions[at] as RowVersion).keyIn(table))
    else if (draft.isVisible(previous)) rows.push(previous)
  }
  // These reads need no watch, because the shard checks every key that the draft writes.
  return rows.concat(yield* store.get(keys, [...new Set([table.key.id, ...fields])], false))
}

function actionOf(
  child: Table,
  { from, onDelete }: Referrer,
  selection: RowFilter,
  limit: number,
): RowOperation {
  const selected = { draft: 0, selection, limit, returned: undefined }
  if (onDelete === 'cascade') return { kind: 'delete', ...selected }
  const changes: Cell[] = []
  for (const id of from) if (isCleared(fieldIn(child, id))) changes[slotOfField(id)] = null
  assert(changes.length > 0, 'the catalog keeps an optional field for setNull')
  const hasPartitionKey = child.schema.fields.some(({ isPartitionKey }) => isPartitionKey)
  return {
    kind: 'update',
    changes,
    increments: [],
    partition: hasPartitionKey ? 0 : (child.partitions[0] as number),
    keepsPartitions: !hasPartitionKey && child.partitions.length > 1,
    ...selected,
  }
}

function tooManyChildren(
  parent: Table,
  child: Table,
  { from, onDelete }: Referrer,
  limit: string,
): RequestError {
  const fields = from.map((id) => `'${fieldIn(child, id).name}'`).join(', ')
  const [action, advice] =
    onDelete === 'cascade'
      ? ['delete', `delete the rows of '${child.name}' first, with deleteMany() and a limit`]
      : ['clear', `set ${fields} of '${child.name}' to null first, with updateMany() and a limit`]
  return new RequestError(
    'parameterTooLarge',
    `the delete from '${parent.name}' would ${action} more related rows than ${limit}, and changed nothing; ${advice}`,
  )
}

export function missingParent(
  child: Table,
  { from, parent: target }: Reference,
  parent: Table | undefined,
  link: Link,
): Rejection {
  const reason =
    'name' in target
      ? `the table '${target.name}' does not exist`
      : `'${parent?.name}' has no row with ${describe(parent as Table, target.fields, link)}`
  return violation(child, from, `a row of '${child.name}' has ${describe(child, from, link)}, but ${reason}`)
}

function violation(child: Table, from: readonly number[], message: string): Rejection {
  return new Rejection(
    'foreignKeyViolation',
    message,
    from.map((id) => fieldIn(child, id).name),
  )
}

function describe(table: Table, fields: readonly number[], link: Link): string {
  const pairs = fields.map((id, at) => {
    const field = fieldIn(table, id)
    return `${field.name} = ${showValue(storedValues(field, [link[at] as Key])[0])}`
  })
  return pairs.join(', ')
}
