/** Recognizes the defaults, checks and index predicates that have an equivalent. Any other expression is reported as not copied. */
import type { Mapped, Mapping } from './sql-database.ts'

const STRING = "(?:'[^']*')+"
const NAME = '(?:(?:"[^"]*")+|`[^`]*`|\\[[^\\]]*\\]|[\\p{L}\\w$]+)'
const COLUMN = `(?:${NAME}\\.)?(${NAME})`
const TEXT_CAST = '::(?:text|character varying)(?:\\[\\])?'
const NOT_NULL = new RegExp(`${COLUMN}\\s+(?:IS\\s+)?NOT\\s*NULL|NOT\\s*\\(${COLUMN}\\s+IS\\s+NULL\\)`, 'giu')
/** PostgreSQL prints `IN (…)` as `= ANY (ARRAY[…])`. */
const CHECK_IN = new RegExp(
  `^CHECK[\\s(]+${COLUMN}(?:\\)|${TEXT_CAST})*\\s*(?:IN\\s*\\(|= ANY \\(+ARRAY\\[)((?:'[^']*'|${TEXT_CAST}|[\\s,()\\]])+)$`,
  'iu',
)

/** The defaults as `normalize` spells them. */
const NOW =
  "(now|(transaction|statement|clock)_timestamp|(current_|local)timestamp\\d?|datetime('now')?|'now')"
const TIMESTAMP = new RegExp(
  `^((timezone'utc',)?${NOW}(attimezone'utc')?|strftime'%y-%m-%d%h:%m:%[sf]','now')$`,
)
const TODAY = new RegExp(`^(current_date|date('now')?|${NOW}::date)$`)
const ISO_TEXT = /^strftime'%y-%m-%dt%h:%m:%fz'(,'now')?$/
const EPOCH = `(unixepoch('now',?)?('subsec(ond)?')?|strftime'%s'(,'now')?|extractepochfrom${NOW})`
const SECONDS = new RegExp(`^${EPOCH}$`)
const MILLISECONDS = new RegExp(`^(${EPOCH}\\*1000|julianday'now'-2440587\\.5\\*86400000)$`)
const UUID = /^(\w+\.)?(gen_random_uuid|uuid_generate_v(1|1mc|4)|uuidv4)$/

/** For each default, the TypeScript expression that gives each type of field the same form of value. */
const GENERATORS: readonly (readonly [RegExp, Partial<Record<Mapping['type'], string>>])[] = [
  [
    /^(current_timestamp|datetime('now')?)$/,
    { string: "new Date().toISOString().slice(0, 19).replace('T', ' ')" },
  ],
  [TIMESTAMP, { date: 'new Date()' }],
  [
    TODAY,
    { date: 'new Date(new Date().setUTCHours(0, 0, 0, 0))', string: 'new Date().toISOString().slice(0, 10)' },
  ],
  [ISO_TEXT, { date: 'new Date()', string: 'new Date().toISOString()' }],
  [
    /^strftime'%y-%m-%dt%h:%m:%sz'(,'now')?$/,
    { date: 'new Date()', string: "new Date().toISOString().slice(0, 19) + 'Z'" },
  ],
  [SECONDS, { date: 'new Date()', integer: 'Math.floor(Date.now() / 1000)', number: 'Date.now() / 1000' }],
  [MILLISECONDS, { date: 'new Date()', integer: 'Date.now()', number: 'Date.now()' }],
  [UUID, { string: 'crypto.randomUUID()' }],
  [
    /^(\w+\.)?(uuidv7|uuid_generate_v7)$/,
    {
      string:
        "Date.now().toString(16).padStart(12, '0').replace(/.{4}$/, '-$&-7') + crypto.randomUUID().slice(15)",
    },
  ],
  [/^lowerhexrandomblob16$/, { string: "crypto.randomUUID().replaceAll('-', '')" }],
]

/** The TypeScript expression for a default that the database computes for each row. */
export function generatorOf(expression: string, type: Mapping['type']): string | undefined {
  const text = normalize(expression)
  return GENERATORS.find(([form, code]) => type in code && form.test(text))?.[1][type]
}

/** As `generatorOf`, but new rows also get the scale and the time zone with which the importer reads the column's existing rows. */
export function columnGeneratorOf(
  expression: string,
  { type, scaleDigits = 0, timeZone = 'UTC', isDay }: Mapped,
): string | undefined {
  const text = normalize(expression)
  if (scaleDigits > 0 && SECONDS.test(text)) return scaledNow(scaleDigits - 3, type)
  if (scaleDigits > 0 && MILLISECONDS.test(text)) return scaledNow(scaleDigits, type)
  if (timeZone === 'UTC' || !TODAY.test(text)) return generatorOf(expression, type)
  // The Swedish locale formats a day as ISO 8601 does. Local midnight in a timestamp has no such short expression.
  const today = `new Date().toLocaleDateString('sv', { timeZone: '${timeZone}' })`
  if (type === 'string') return today
  return isDay ? `new Date(${today})` : undefined
}

/** The expression for `Date.now()` times 10^exponent. Undefined if its values would exceed the type. */
function scaledNow(exponent: number, type: Mapping['type']): string | undefined {
  if (exponent > (type === 'bigint' ? 6 : 3)) return undefined
  const whole = exponent < 0 ? `Math.floor(Date.now() / ${10 ** -exponent})` : 'Date.now()'
  const [now, suffix] = type === 'bigint' ? [`BigInt(${whole})`, 'n'] : [whole, '']
  return exponent > 0 ? `${now} * ${10 ** exponent}${suffix}` : now
}

/** Whether a default such as `now() AT TIME ZONE 'UTC'` gives UTC in every session. */
export function isUtcClock(expression: string): boolean {
  const text = normalize(expression)
  return TIMESTAMP.test(text) && text.includes("'utc'")
}

/** Removes spaces, parentheses, rounding, and the casts that the type of the column repeats. */
function normalize(expression: string): string {
  return expression
    .toLowerCase()
    .replace(/::(text|character varying|numeric|bigint|integer|timestamp(\(\d\))? with(out)? time zone)/g, '')
    .replace(/\b(cast|floor|round|as int(eger)?)\b|[\s()]/g, '')
}

/** Whether a partial index omits only rows with a null in its own columns, which a unique constraint ignores too. */
export function omitsOnlyNulls(
  predicate: string,
  columns: readonly string[],
  fold = (name: string): string => name,
): boolean {
  const rest = predicate.replace(NOT_NULL, (term, plain?: string, negated?: string) =>
    columns.map(fold).includes(fold(unquote(plain ?? negated ?? ''))) ? '' : term,
  )
  return /^([\s()]|AND)*$/i.test(rest)
}

/** Parses `CHECK (column IN ('a', 'b'))`. Null for any other check. */
export function parseAllowedValues(check: string): { column: string; values: string[] } | null {
  const [, column = '', list = ''] = CHECK_IN.exec(check) ?? []
  const values = list.match(new RegExp(STRING, 'g'))?.map(unquote)
  return values === undefined ? null : { column: unquote(column), values: [...new Set(values)] }
}

function unquote(text: string): string {
  const quote = text.charAt(0)
  return /['"`[]/.test(quote) ? text.slice(1, -1).replaceAll(quote + quote, quote) : text
}
