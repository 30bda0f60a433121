/**
 * Records which rows a catalog change has relied on (docs/internals/design/quorum-recovery.md#tables). Pure.
 *
 * A constraint is valid only for the rows that were checked, and an application drops a field only after it has copied the values.
 * The catalog therefore stores the position of each shard with such a change, and a recovery from quorum loss compares it with the
 * survivor's.
 */

import type { CollectionsChange } from './change.ts'
import {
  type Collection,
  type Collections,
  collectionWithId,
  fieldWithId,
  type RowMark,
  type RowMarks,
} from './collections.ts'
import { constraintsOf } from './constraints.ts'
import { referencesFrom, referrersOf } from './references.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf, LIFE_PROPERTY, lifeSecondsOf } from './row-life.ts'

/** The positions of a collection's shards, which the gateway has read before it proposed a change. */
export type ReadPositions = Pick<RowMark, 'positions'> & { readonly collection: number }
export type MarkSubject = Pick<RowMark, 'kind' | 'id'>

/** The marks of a collection whose rows and definition were stored together. */
export const NO_ROW_MARKS: RowMarks = { marks: [], unmarkedUntilMs: 0, unmarkedRevision: 0 }

const DEFINITION = ['updatedMs', 'schema', 'constraints', 'properties', 'partitions'] as const

/** Null if the change holds for any state of the rows. */
export function subjectOf(change: CollectionsChange): MarkSubject | null {
  if (change.kind === 'dropPartition') return { kind: 'droppedPartition', id: 0 }
  if (change.kind === 'alterCollection')
    return lifeSecondsOf(change.set) !== null || (change.set[EXPIRY_FIELD_PROPERTY] ?? '') !== ''
      ? { kind: 'expiry', id: 0 }
      : null
  if (change.kind === 'constrain' && change.change.kind === 'validate')
    return { kind: 'unique', id: change.change.id }
  if (change.kind === 'refer' && change.change.kind === 'validateReference')
    return { kind: 'reference', id: change.change.id }
  if (change.kind !== 'changeSchema') return null
  if (change.change.kind === 'validate') return { kind: 'required', id: change.change.field }
  return change.change.kind === 'drop' ? { kind: 'droppedField', id: change.change.field } : null
}

/** Omits the marks of rules that have ended. If the collection has no record, any of its changes may be unmarked. */
export function rowMarksOf(collection: Collection): RowMarks {
  const { rowMarks, createdMs, updatedMs } = collection
  if (rowMarks !== undefined)
    return { ...rowMarks, marks: rowMarks.marks.filter((mark) => isInEffect(collection, mark)) }
  const unmarkedUntilMs = updatedMs === createdMs ? 0 : updatedMs
  return { marks: [], unmarkedUntilMs, unmarkedRevision: constraintsOf(collection).revision }
}

export function isInEffect(collection: Collection, { kind, id }: MarkSubject): boolean {
  if (kind === 'unique') return constraintsOf(collection).unique.some((one) => one.id === id && one.isValid)
  if (kind === 'reference') return referencesFrom(collection).some((one) => one.id === id && one.isValid)
  if (kind === 'required') return fieldWithId(collection, id)?.isNullable === false
  if (kind === 'expiry')
    return expiryFieldOf(collection) !== null || lifeSecondsOf(collection.properties) !== null
  if (kind === 'droppedPartition') return collection.hasDroppedPartitions === true
  return collection.schema.dropped?.some((field) => field.id === id) === true
}

/** Adds the marks of `change` to `after`, which is its outcome. */
export function withRowMarks(
  before: Collections,
  after: Collections,
  change: CollectionsChange,
  read: ReadPositions | undefined,
  timeMs: number,
): Collections {
  const collections = after.collections.map((collection) => {
    const old = collectionWithId(before, collection.id)
    if (old === null || DEFINITION.every((member) => old[member] === collection[member])) return collection
    const positions = read?.collection === collection.id ? read.positions : undefined
    return withEndedRules(old, {
      ...collection,
      rowMarks: marksAfter(old, collection, change, positions, timeMs),
    })
  })
  return { ...after, collections }
}

function marksAfter(
  old: Collection,
  changed: Collection,
  change: CollectionsChange,
  positions: RowMark['positions'] | undefined,
  timeMs: number,
): RowMarks {
  const known = rowMarksOf(old)
  const subject = subjectOf(change)
  if (subject === null) return known
  const isRepeated =
    subject.kind === 'expiry'
      ? hasSameExpiry(old, changed)
      : (subject.kind === 'unique' || subject.kind === 'reference') && isInEffect(old, subject)
  if (isRepeated) return known
  const others = known.marks.filter(({ kind, id }) => kind !== subject.kind || id !== subject.id)
  if (positions !== undefined) return { ...known, marks: [...others, { ...subject, timeMs, positions }] }
  // The gateway had not yet learned that the cluster version allows marks.
  return { marks: others, unmarkedUntilMs: timeMs, unmarkedRevision: constraintsOf(changed).revision }
}

/**
 * Raises the schema's revision if a unique constraint or a reference ends, or the expiry rule changes. Record batches carry their writer's revision,
 * so the rows that are written afterwards show that an older catalog does not describe them.
 */
function withEndedRules(old: Collection, changed: Collection): Collection {
  const { revision = 0 } = old.schema
  const hasEnded =
    constraintsOf(old).unique.some(
      ({ id, isValid }) => isValid && !isInEffect(changed, { kind: 'unique', id }),
    ) ||
    referencesFrom(changed).length < referencesFrom(old).length ||
    referrersOf(changed).length < referrersOf(old).length ||
    (isInEffect(old, { kind: 'expiry', id: 0 }) && !hasSameExpiry(old, changed))
  if (!hasEnded || (changed.schema.revision ?? 0) !== revision) return changed
  return { ...changed, schema: { ...changed.schema, revision: revision + 1 } }
}

function hasSameExpiry(left: Collection, right: Collection): boolean {
  return (
    expiryFieldOf(left)?.id === expiryFieldOf(right)?.id &&
    left.properties[LIFE_PROPERTY] === right.properties[LIFE_PROPERTY]
  )
}
