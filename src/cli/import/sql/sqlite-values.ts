/** Maps SQLite's columns to field types. A column can hold any value, so its declared type only orders the candidates. */
import { Buffer } from 'node:buffer'
import { DataType, type Field, isVector } from '../../../collections/schema.ts'
import { expected } from '../../../collections/values/bad-value.ts'
import { type Scalar, toScalar } from '../../../collections/values/scalar-values.ts'
import { parseTimestamp } from '../../../collections/values/timestamps.ts'
import { vectorToBytes } from '../../../collections/values/vector-values.ts'
import { holdsStructure, parseBoolean, parseEmbedded } from '../files/cells.ts'
import { toIsoDate } from '../files/declared-text.ts'
import { HEX_NOTE, type Mapping, SAFE_INTEGERS } from './sql-database.ts'

/**
 * The integers that are read as Unix time: seconds from 1973 to 2286, and milliseconds from 1653 to 2286. Milliseconds within four
 * months of 1970 are excluded, because they could be seconds. So are packed dates such as 20240131 and 20240131100000.
 */
const [SECONDS_MIN, SECONDS_END, MILLISECONDS_END] = [1e8, 1e10, 1e13]

/** `column` is a quoted name. */
export function sqliteMappings(column: string, declared: string): Mapping[] {
  const is = (...types: string[]): string => `typeof(${column}) IN ('${types.join("', '")}')`
  const as = (type: Mapping['type'], fits: string): Mapping => ({ type, select: column, fits })
  const integers = [
    as('integer', `${is('integer')} AND ${column} ${SAFE_INTEGERS}`),
    as('bigint', is('integer')),
  ]
  const number = as('number', `${is('real')} AND abs(${column} + 0.0) < 9e999 OR ${integers[0]?.fits}`)
  const string = as('string', is('text'))
  const bytes = [
    as('bytes', is('blob')),
    {
      ...as('string', is('blob')),
      select: `iif(${column} IS NULL, NULL, lower(hex(${column})))`,
      note: HEX_NOTE,
    },
  ]
  const json = as('json', `${is('integer', 'real', 'text')} AND json_valid(${column})`)
  const byName: (readonly [RegExp, Mapping[]])[] = [
    [/BOOL/i, [as('boolean', `${column} IN (0, 1)`)]],
    [/DATE|TIMESTAMP/i, dateMappings(column)],
    [/JSON/i, [as('json', `${json.fits} AND trim(${column}) <> 'null'`), { ...json, isOptional: true }]],
    [/INT/i, integers],
    [/CHAR|CLOB|TEXT/i, [string]],
    [/BLOB/i, bytes],
    [/REAL|FLOA|DOUB|DEC|NUM/i, [number]],
  ]
  const preferred = byName.find(([name]) => name.test(declared))?.[1] ?? []
  const others = [string, ...integers, number, ...bytes].map((mapping) => ({
    ...(preferred.length > 0 && {
      note: `stored as ${mapping.type}, because not all its values are ${declared}`,
    }),
    ...mapping,
  }))
  return [
    ...preferred,
    ...others.filter(({ fits }) => preferred.every((tested) => tested.fits !== fits)),
    {
      ...as('string', is('integer', 'real', 'text')),
      note: 'its numbers are stored as text, because no other type holds all its values',
    },
    {
      type: 'bytes',
      select: column,
      note: 'its text and numbers are stored as UTF-8 bytes, because it also holds BLOBs',
    },
  ]
}

/** All integers of a column must have the same unit. */
function dateMappings(column: string): Mapping[] {
  const isSeconds = `${column} BETWEEN 0 AND ${SECONDS_END - 1}`
  return Object.entries({ seconds: isSeconds, milliseconds: `NOT ${isSeconds}` }).flatMap(
    ([unit, inRange]): Mapping[] => {
      const note = `times without an offset are read as UTC, and integers as Unix time in ${unit}`
      const date = { type: 'date', select: column, note } as const
      const hasUnit = `(typeof(${column}) <> 'integer' OR ${inRange})`
      return [
        { ...date, fits: `${hasUnit} AND holdfast_time(${column}) % 1000 IS 0` },
        { ...date, fits: `${hasUnit} AND holdfast_time(${column}) IS NOT NULL`, hasMicroseconds: true },
      ]
    },
  )
}

/** Microseconds since 1970, or null if the value is not such a time. Queries call it as `holdfast_time`. */
export function sqliteTime(value: unknown): bigint | null {
  if (typeof value === 'string')
    return /\.\d{6}0*[1-9]/.test(value) ? null : (parseTimestamp(value) ?? parseTimestamp(toIsoDate(value)))
  if (typeof value !== 'bigint') return null
  if (value >= SECONDS_MIN && value < SECONDS_END) return value * 1_000_000n
  const magnitude = Math.abs(Number(value))
  return magnitude >= SECONDS_END && magnitude < MILLISECONDS_END ? value * 1_000n : null
}

/** Throws `BadValue`. */
export function fromSqlite(field: Field, value: string | number | bigint | Uint8Array): Scalar {
  const { type } = field
  if (type === DataType.bool) return toScalar(field, parseBoolean(value))
  if (type === DataType.timestamptz) {
    const time = sqliteTime(value)
    if (time === null) throw expected('a timestamp such as 2026-01-31T12:00:00Z', value)
    return time
  }
  // The node validates these.
  if (type === DataType.varChar || type === DataType.json || type === DataType.bytes)
    return value instanceof Uint8Array ? value : Buffer.from(String(value))
  const parsed = typeof value === 'string' && holdsStructure(field) ? parseEmbedded(field, value) : value
  return isVector(type) ? vectorToBytes(field, parsed) : toScalar(field, parsed)
}
