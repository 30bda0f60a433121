/**
 * A read returns whole rows, so it does not show which fields a copy depends on. The rows that a step receives therefore
 * record which of their fields its code accesses. A repeated step can make its copy again as long as those fields are intact.
 */
import { inspect } from 'node:util'
import type { Row } from '../../../api/api.ts'
import { isPlainObject } from '../../../api/arguments.ts'

/**
 * Gives `target` the fields of `row`, and adds each field to `used` when it is read. It uses getters, because `structuredClone`
 * refuses a Proxy.
 */
export function watchFields(row: Row, used: Set<string>, target: Row = {}): Row {
  for (const field of Object.getOwnPropertyNames(row)) {
    const stored = row[field]
    Object.defineProperty(target, field, {
      enumerable: Object.prototype.propertyIsEnumerable.call(row, field),
      configurable: true,
      get() {
        used.add(field)
        return stored
      },
      set(this: Row, value: unknown) {
        Object.defineProperty(this, field, { value, writable: true, enumerable: true, configurable: true })
      },
    })
  }
  // Without this, console.log would print [Getter/Setter] for the values.
  return Object.defineProperty(target, inspect.custom, { value: () => ({ ...target }), configurable: true })
}

/** Returns all words in the arguments of a read. They include every field that it filters, sorts or aggregates by. */
export function wordsOf(value: unknown): string[] {
  if (typeof value === 'string') return value.match(/\w+/g) ?? []
  if (Array.isArray(value)) return value.flatMap(wordsOf)
  return isPlainObject(value) ? wordsOf(Object.entries(value)) : []
}
