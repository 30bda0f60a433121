/** The first stage of planning: finds the parts of a filter that the primary key and the scalar indexes can serve. */

import type { Column } from '../column.ts'
import { indexableSuperset } from '../filter/caseless.ts'
import type { Condition } from '../filter/plan.ts'
import { wideValuesOf } from '../filter/value-sets.ts'
import {
  type IndexTarget,
  intersectRanges,
  type KeyRange,
  rangesOf,
  targetOf,
} from '../scalar-index/key-ranges.ts'
import type { ScalarIndex } from '../scalar-index/scalar-index.ts'
import { DataType, type Field, type Schema } from '../schema.ts'

/** A way to list a superset of a condition's matches. With `isExact`, it lists no other live row. */
export type AccessPath = { readonly isExact: boolean } & (
  | { readonly kind: 'keys'; readonly places: Uint32Array }
  | {
      /** `items` tests the items of lists, so a row can occur several times and under different keys. */
      readonly kind: 'values' | 'items'
      readonly index: ScalarIndex
      readonly ranges: readonly KeyRange[]
    }
  /** Any operand of `and` is a superset by itself. */
  | { readonly kind: 'and' | 'or'; readonly operands: readonly AccessPath[] }
)

export type AccessSources = {
  readonly schema: Schema
  readonly keyField: Field
  /** A longer list of values costs more to look up than to scan for. */
  readonly membersMax: number
  readonly indexOn: (target: IndexTarget) => ScalarIndex | null
  /** The positions of the rows with these primary keys. */
  readonly placesOf: (keys: Column) => Uint32Array
}

/** Null if only a scan can evaluate the condition. */
export function accessPathOf(condition: Condition, sources: AccessSources): AccessPath | null {
  if (condition.kind === 'always')
    return condition.isTrue ? null : { kind: 'or', operands: [], isExact: true }
  if (condition.kind === 'and') return conjunctionPath(conjunctsOf(condition), sources)
  if (condition.kind === 'caseless') {
    const path = accessPathOf(indexableSuperset(condition), sources)
    return path && { ...path, isExact: false }
  }
  if (condition.kind === 'or') {
    const operands = condition.operands.map((operand) => accessPathOf(operand, sources))
    if (!operands.every((operand) => operand !== null)) return null
    return { kind: 'or', operands, isExact: operands.every(({ isExact }) => isExact) }
  }
  const target = targetOf(condition, sources.membersMax)
  if (target === null) return null
  const keys = target.field === sources.keyField.id ? listedKeys(condition) : null
  if (keys !== null) return { kind: 'keys', places: sources.placesOf(keys), isExact: true }
  const kind = 'members' in condition ? 'items' : 'values'
  // The index of an array has no entry for a null array.
  const isArray = sources.schema.fields.some(({ id, type }) => id === target.field && type === DataType.array)
  const index = isArray && kind === 'values' ? null : sources.indexOn(target)
  const found = index === null ? null : rangesOf(condition, index.keyType)
  return index === null || found === null ? null : { kind, index, ...found }
}

/** The ranges of `index` that contain all matches; null if the path does not restrict that index. */
export function rangesOn(path: AccessPath | null, index: ScalarIndex): readonly KeyRange[] | null {
  for (const one of path?.kind === 'and' ? path.operands : [path])
    if (one?.kind === 'values' && one.index === index) return one.ranges
  return null
}

function conjunctsOf(condition: Condition): readonly Condition[] {
  return condition.kind === 'and' ? condition.operands.flatMap(conjunctsOf) : [condition]
}

function conjunctionPath(conditions: readonly Condition[], sources: AccessSources): AccessPath | null {
  const operands: AccessPath[] = []
  const byIndex = new Map<ScalarIndex, AccessPath & { readonly kind: 'values' | 'items' }>()
  let isExact = true
  for (const condition of conditions) {
    const path = accessPathOf(condition, sources)
    // Listed keys bound the cost by the size of the request, so no index needs to catch up.
    if (path?.kind === 'keys') return { ...path, isExact: false }
    isExact &&= path?.isExact === true
    if (path?.kind === 'values') {
      const earlier = byIndex.get(path.index)?.ranges
      byIndex.set(
        path.index,
        earlier === undefined ? path : { ...path, ranges: intersectRanges(earlier, path.ranges) },
      )
    } else if (path !== null) operands.push(path)
  }
  operands.push(...byIndex.values())
  if (operands.length > 1) return { kind: 'and', operands, isExact: false }
  return operands[0] === undefined ? null : { ...operands[0], isExact }
}

/** The values of an `==` or `in` condition. */
function listedKeys(condition: Condition): Column | null {
  if (condition.kind === 'textMember') {
    const { size, offsets, bytes } = condition.set
    return { kind: 'texts', length: size, validity: null, offsets, values: bytes }
  }
  if (condition.kind === 'textOrder' && condition.operator === '==') {
    const { text } = condition
    return { kind: 'texts', length: 1, validity: null, offsets: Int32Array.of(0, text.length), values: text }
  }
  if (condition.kind === 'longRange' && condition.low === condition.high)
    return { kind: 'longs', length: 1, validity: null, values: BigInt64Array.of(condition.low) }
  if (condition.kind !== 'wideMember') return null
  const values = wideValuesOf(condition.set, 'longs') as BigInt64Array
  return { kind: 'longs', length: values.length, validity: null, values }
}
