/** Two nodes generate different IDs. Random statements therefore refer to such an ID by a name, and results are compared by those names. */
import { isPlainObject } from '../../../src/api/arguments.ts'
import { isIncrement } from '../../../src/api/increment.ts'
import type { Row } from '../../../src/index.ts'

const ABSENT_ID = -99

/** Stands for the ID at `position` in the result of an insert. */
export const generatedName = (statement: number, position: number): string => `#${statement}.${position}`

export class GeneratedIds {
  readonly #nameById: Map<unknown, string>
  readonly #idByName: Map<string, unknown>

  /** `known` is the `entries` of another instance. */
  constructor(known: readonly (readonly [id: unknown, name: string])[] = []) {
    this.#nameById = new Map(known)
    this.#idByName = new Map(known.map(([id, name]) => [name, id]))
  }

  get entries(): [id: unknown, name: string][] {
    return [...this.#nameById]
  }

  /** Names the IDs in the result of an insert. */
  record(statement: number, result: unknown): void {
    for (const [position, item] of (result as unknown[]).entries()) {
      const id = isPlainObject(item) ? item['id'] : item
      this.#nameById.set(id, generatedName(statement, position))
      this.#idByName.set(generatedName(statement, position), id)
    }
  }

  /** Replaces the names in the arguments of a statement with their IDs. */
  resolve(args: readonly unknown[]): unknown[] {
    const resolve = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(resolve)
      if (isPlainObject(value) && !isIncrement(value))
        return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, resolve(item)]))
      if (typeof value !== 'string' || !value.startsWith('#')) return value
      const id = this.#idByName.get(value)
      return this.#nameById.get(id) === value ? id : ABSENT_ID
    }
    return args.map(resolve)
  }

  /** Replaces the IDs in a result with their names. Rows that are in the order of their IDs are then sorted by name. */
  rename(result: unknown, isInIdOrder: boolean): unknown {
    if (typeof result === 'number') return result
    const rename = (item: unknown): unknown =>
      isPlainObject(item) ? { ...item, id: rename(item['id']) } : (this.#nameById.get(item) ?? item)
    if (!Array.isArray(result)) return rename(result)
    const nameOf = (row: unknown): string => String((row as Row)['id'])
    const renamed = result.map(rename)
    return isInIdOrder ? renamed.sort((left, right) => nameOf(left).localeCompare(nameOf(right))) : renamed
  }
}
