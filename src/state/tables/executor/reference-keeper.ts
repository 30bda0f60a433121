/**
 * Keeps the references between the tables of a program (docs/internals/design/tables/references.md).
 *
 * As in SQL with deferred keys, a delete applies `cascade` and `setNull` at once, so that later statements see the result. The
 * checks wait until the program ends, so a commit may write a child before its parent, and the rows of a cycle in any order.
 */

import assert from 'node:assert/strict'
import { isCleared, isSameSet, keyFieldsOf } from '../catalog/references.ts'
import type { Reference, Referrer } from '../catalog/tables.ts'
import type { Task } from '../common/task.ts'
import { RequestError } from '../refusals/request-error.ts'
import { showValue } from '../values/bad-value.ts'
import type { Cell, Key } from '../values/cells.ts'
import { type RowBlock, slotOfField } from '../values/row-block.ts'
import { storedValues } from '../values/stored-values.ts'
import type { Draft } from './draft.ts'
import { runOperation } from './operations.ts'
import { MemberRejection, Rejection } from './rejection.ts'
import { childrenOf, inBatches, type Link, linksOf, withoutParent } from './related-rows.ts'
import type { RowFilter } from './row-selection.ts'
import { RowVersion, STEP_ROWS, TOMBSTONE, versionsOf } from './row-version.ts'
import { fieldIn, type TableLayout } from './table.ts'

/** The most rows that the actions of one commit may delete or clear. They are all in memory, and in one log entry. */
export const ACTION_ROWS_MAX = 2_000_000
/** A long chain has few rows at each level, so the keeper also yields after this many levels. */
const STEP_LEVELS = 256

/** The versions in [from, to) of a draft, which one operation has written. */
type Written = {
  readonly draft: Draft
  readonly from: number
  readonly to: number
  readonly isAssigned: (field: number) => boolean
}
/** The rows that a cascade has deleted from a draft, with the fields to which other rows refer. */
type Cascaded = { readonly draft: Draft; readonly rows: RowBlock }
/** The values that rows of a parent no longer have. */
type Lost = { readonly parent: Draft; readonly referrer: Referrer; readonly links: readonly Link[] }

export class ReferenceKeeper {
  readonly #drafts: readonly Draft[]
  /** The writes whose rows must end with a parent. */
  readonly #children: Written[] = []
  /** The values that must end with a parent or without children. Those of all statements share the lookups of a rule. */
  readonly #lost: (Lost & { readonly links: Link[] })[] = []
  #actionRows = 0

  /** `drafts` must include the shards of every parent and child that a write can reach, with the number of the written shard. */
  constructor(drafts: readonly Draft[]) {
    this.#drafts = drafts
  }

  /** Applies the actions for the operation that has just written the draft's versions from position `from` on. */
  *afterWrite(draft: Draft, from: number): Task<void> {
    const written = writtenSince(draft, from)
    if (draft.table.references.length > 0) this.#children.push(written)
    // The loop ends in a cycle too, because a row is deleted only once.
    let level: (Written | Cascaded)[] = [written]
    for (let depth = 1; level.length > 0; depth++) {
      const next: (Written | Cascaded)[] = []
      for (const one of level)
        yield* 'rows' in one ? this.#followCascaded(one, next) : this.#followWritten(one, next)
      level = next
      if (depth % STEP_LEVELS === 0) yield
    }
  }

  /** Throws a `Rejection` if the program's writes leave a row without its parent. */
  *check(): Task<void> {
    for (const written of this.#children)
      for (const rule of written.draft.table.references)
        if (rule.from.some(written.isAssigned)) yield* this.#requireParents(written, rule)
    for (const one of this.#lost) yield* this.#requireNoOrphans(one)
  }

  /** Finds the values that the rows had before the write, and appends the results of their actions to `next`. */
  *#followWritten(written: Written, next: (Written | Cascaded)[]): Task<void> {
    const { draft: parent, from, to: end, isAssigned } = written
    const { table } = parent
    const isDelete = parent.own.versions[from]?.partition === TOMBSTONE
    // No write changes a key, so only a delete can take one from its children.
    const referrers = table.referrers.filter(
      ({ to }) => isDelete || (to.some(isAssigned) && !isSameSet(to, keyFieldsOf(table))),
    )
    if (referrers.length === 0) return
    for (let first = from; first < end; first += STEP_ROWS) {
      if (first > from) yield
      const part = { ...written, from: first, to: Math.min(end, first + STEP_ROWS) }
      const before = yield* previousRows(part, referencedFields(table))
      if (isDelete) yield* this.#followDeleted(parent, before, next)
      else
        for (const referrer of referrers)
          this.#addLost({ parent, referrer, links: linksOf(table, before, referrer.to) })
    }
  }

  #addLost({ parent, referrer, links }: Lost): void {
    const known = this.#lost.find((one) => one.parent === parent && one.referrer === referrer)
    if (known === undefined) this.#lost.push({ parent, referrer, links: [...links] })
    else for (const link of links) known.links.push(link)
  }

  *#followCascaded({ draft, rows }: Cascaded, next: (Written | Cascaded)[]): Task<void> {
    for (let first = 0; first < rows.count; first += STEP_ROWS) {
      if (first > 0) yield
      const length = Math.min(STEP_ROWS, rows.count - first)
      const part = Array.from({ length }, (_, at) => new RowVersion(rows, first + at, 0))
      yield* this.#followDeleted(draft, part, next)
    }
  }

  *#followDeleted(parent: Draft, rows: readonly RowVersion[], next: (Written | Cascaded)[]): Task<void> {
    for (const referrer of parent.table.referrers) {
      const lost = { parent, referrer, links: linksOf(parent.table, rows, referrer.to) }
      if (referrer.onDelete === 'restrict' || this.#isPending(referrer, parent)) this.#addLost(lost)
      else yield* this.#applyAction(lost, next)
    }
  }

  *#applyAction({ parent, referrer, links }: Lost, next: (Written | Cascaded)[]): Task<void> {
    const child = this.#draftOf(referrer.child, parent)
    if (child === undefined) return
    const isKey = isSameSet(referrer.to, keyFieldsOf(parent.table))
    for (const batch of inBatches(links)) {
      // Until its commit, a transaction may have two rows with one unique value. The other one remains the parent.
      const lost = isKey ? batch : yield* withoutParent(parent, referrer.to, batch)
      if (lost.length === 0) continue
      const selection = childrenOf(child, referrer.from, lost)
      try {
        this.#actionRows += yield* referrer.onDelete === 'cascade'
          ? cascade(child, selection, next)
          : setNull(child, referrer, selection, next)
      } catch (error) {
        const isTooLarge = error instanceof RequestError && error.kind === 'parameterTooLarge'
        throw isTooLarge ? tooManyChildren(parent.table, child.table, referrer, 'a commit can hold') : error
      }
      if (this.#actionRows > ACTION_ROWS_MAX)
        throw tooManyChildren(parent.table, child.table, referrer, `the limit of ${ACTION_ROWS_MAX}`)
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
      const values = describe(parent.table, referrer.to, linksOf(table, [orphan], referrer.from)[0] as Link)
      const note = this.#isPending(referrer, parent)
        ? ', or repeat the call once create() or addReference() has validated the reference'
        : ''
      throw violation(
        table,
        referrer.from,
        `rows of '${table.name}' still refer to the row of '${parent.table.name}' with ${values}; delete or change them first${note}`,
      )
    }
  }

  /** Whether the rule's action waits for its validation. That may fail and remove the rule, which could not undo a cascade. */
  #isPending({ child, id, onDelete }: Referrer, parent: Draft): boolean {
    const rules = onDelete === 'restrict' ? [] : (this.#draftOf(child, parent)?.table.references ?? [])
    return rules.some((rule) => rule.id === id && !rule.isValid)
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

/** The visible rows that the written versions have replaced, with at least these fields, which include the key. */
function* previousRows({ draft, from, to }: Written, fields: readonly number[]): Task<RowVersion[]> {
  const { table, store, own } = draft
  const rows: RowVersion[] = []
  const keys: Key[] = []
  for (let at = from; at < to; at++) {
    const previous = own.replacedAt(at)
    if (previous === undefined) keys.push((own.versions[at] as RowVersion).keyIn(table))
    else if (draft.isVisible(previous)) rows.push(previous)
  }
  return rows.concat(yield* store.get(keys, fields, false))
}

/** The key, and the fields to which other rows refer. */
function referencedFields({ key, referrers }: TableLayout): number[] {
  return [...new Set([key.id, ...referrers.flatMap(({ to }) => to)])]
}

/** Deletes the selected rows, and returns their number. It deletes none if they exceed `ACTION_ROWS_MAX`. */
function* cascade(child: Draft, filter: RowFilter, next: (Written | Cascaded)[]): Task<number> {
  const limit = ACTION_ROWS_MAX + 1
  const rows = yield* child.deleteMatches({ filter, fields: referencedFields(child.table), limit })
  if (rows === null) return limit
  if (rows.count > 0 && child.table.referrers.length > 0) next.push({ draft: child, rows })
  return rows.count
}

/** Clears the reference of the selected rows, and returns their number. A null refers to nothing, so they need no check. */
function* setNull(
  child: Draft,
  { from }: Referrer,
  selection: RowFilter,
  next: (Written | Cascaded)[],
): Task<number> {
  const { table } = child
  const changes: Cell[] = []
  for (const id of from) if (isCleared(fieldIn(table, id))) changes[slotOfField(id)] = null
  assert(changes.length > 0, 'the catalog keeps an optional field for setNull')
  const hasPartitionKey = table.partitionKey !== null
  const { length } = child.own.versions
  const { result } = yield* runOperation(child, {
    kind: 'update',
    draft: 0,
    selection,
    limit: ACTION_ROWS_MAX + 1,
    returned: undefined,
    changes,
    increments: [],
    partition: hasPartitionKey ? 0 : (table.partitions[0] as number),
    keepsPartitions: !hasPartitionKey && table.partitions.length > 1,
  })
  if (result > 0) next.push(writtenSince(child, length))
  return result
}

function tooManyChildren(
  parent: TableLayout,
  child: TableLayout,
  { from, onDelete }: Referrer,
  limit: string,
): MemberRejection {
  const fields = from.map((id) => `'${fieldIn(child, id).name}'`).join(', ')
  const [action, advice] =
    onDelete === 'cascade'
      ? ['delete', `delete the rows of '${child.name}' first, with deleteMany() and a limit`]
      : ['clear', `set ${fields} of '${child.name}' to null first, with updateMany() and a limit`]
  return new MemberRejection(
    'parameterTooLarge',
    `the delete from '${parent.name}' would ${action} more related rows than ${limit}, and changed nothing; ${advice}`,
  )
}

export function missingParent(
  child: TableLayout,
  { from, parent: target }: Reference,
  parent: TableLayout | undefined,
  link: Link,
): Rejection {
  const reason =
    'name' in target
      ? `the table '${target.name}' does not exist`
      : `'${parent?.name}' has no row with ${describe(parent as TableLayout, target.fields, link)}`
  return violation(child, from, `a row of '${child.name}' has ${describe(child, from, link)}, but ${reason}`)
}

function violation(child: TableLayout, from: readonly number[], message: string): Rejection {
  return new Rejection(
    'foreignKeyViolation',
    message,
    from.map((id) => fieldIn(child, id).name),
  )
}

function describe(table: TableLayout, fields: readonly number[], link: Link): string {
  const pairs = fields.map((id, at) => {
    const field = fieldIn(table, id)
    return `${field.name} = ${showValue(storedValues(field, [link[at] as Key])[0])}`
  })
  return pairs.join(', ')
}
