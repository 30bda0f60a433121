/** The description of an application: its tables, its rows, and each of its reads as a Holdfast call and as one SQL statement. */
import type { SimRandom } from '../../sim/world/random.ts'
import type { Database, Row } from '../../src/index.ts'

export type FieldType = 'string' | 'integer' | 'date'

/** Holdfast's options of `create`. PostgreSQL gets the same columns and indexes. */
export type TableOptions = {
  readonly id: 'string' | 'integer'
  readonly schema: Readonly<Record<string, FieldType | `${FieldType}?`>>
  readonly indexes?: readonly (string | readonly string[])[]
  readonly unique?: readonly { readonly fields: readonly [string]; readonly ignoreCase: true }[]
  /** Adds the field `text`, and indexes its words. In PostgreSQL, they are in the column `words`. */
  readonly analyzer?: 'standard'
}

export type Read<Handles> = {
  readonly title: string
  /** The stores rank text differently, so the check compares all hits by ID. The last argument of such a read is its limit. */
  readonly isRanked?: true
  /** Returns the arguments of one call. */
  readonly draw: (random: SimRandom) => unknown[]
  /** Returns the rows that `sql` returns. */
  readonly call: (handles: Handles, ...args: never[]) => Promise<unknown[]>
  /** Names in camel case need no quotes. */
  readonly sql: string
}

export type Application<Handles = unknown> = {
  readonly tables: Readonly<Record<string, TableOptions>>
  /** Yields the same rows for the same seed. */
  rows(random: SimRandom): Iterable<[table: string, row: Row]>
  relate(db: Database): Promise<Handles>
  readonly reads: Readonly<Record<string, Read<Handles>>>
}

const SYLLABLES = 'ka lo mi ne ru sa ti vo be da fé gu ha jo pe zi'.split(' ')
const VOCABULARY_WORDS = 4_096

/** A subquery for the row of a `one` relation. */
export const one = (select: string): string => `(SELECT row_to_json(r) FROM (${select}) r)`
/** A subquery for the rows of a `many` relation. */
export const many = (select: string): string => `(SELECT coalesce(json_agg(r), '[]') FROM (${select}) r)`

/** An integer below `count`. Low values are more frequent: the first tenth of them gets a third of the draws. */
export function skewed(random: SimRandom, count: number): number {
  return Math.floor(count * (random.between(0, 999_999) / 1_000_000) ** 2)
}

export function wordOf(number: number): string {
  return [0, 4, 8].map((shift) => SYLLABLES[(number >> shift) & 15]).join('')
}

/** Two in three texts start with a capital letter. */
export function textOf(random: SimRandom, wordsMin: number, wordsMax: number): string {
  const length = random.between(wordsMin, wordsMax)
  const text = Array.from({ length }, () => wordOf(skewed(random, VOCABULARY_WORDS))).join(' ')
  return random.between(0, 2) === 0 ? text : text.charAt(0).toUpperCase() + text.slice(1)
}

/** Two words, of which a hit must contain at least one. */
export function searchWords(random: SimRandom): string {
  return textOf(random, 2, 2).toLowerCase()
}

/** PostgreSQL's query for the result of `searchWords` in the first parameter. */
export const ANY_WORD = `to_tsquery('simple', replace($1, ' ', ' | '))`

export const minute = (number: number): Date => new Date(Date.UTC(2024, 0, 1, 0, number))
