/** Recognizes the defaults, checks and index predicates that have an equivalent. Any other expression is reported as not copied. */
import type { Mapped, Mapping, SqlTest } from './sql-database.ts'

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

/** PostgreSQL puts parentheses around each term, and casts both sides of a comparison of strings. */
const OPERAND = `(?:${NAME}\\.|\\((?=${NAME}\\)::))?(${NAME})(?:\\)?${TEXT_CAST})?`
const LITERAL = `(${STRING}|-?\\d+|true|false)(?:::(?:${NAME}\\.)?(?:character varying|${NAME}))?`
const TEST = new RegExp(
  `[\\s(]*(NOT\\b\\s*)?${OPERAND}(?:\\s*(IS\\s+NULL|IS\\s+NOT\\s+NULL|IS\\s+TRUE|IS\\s+FALSE)|\\s*==?\\s*${LITERAL})?[\\s)]*(?:\\bAND\\b|$)`,
  'iuy',
)
const INDEX_KEY = new RegExp(
  `^\\s*(?:lower\\s*\\(\\s*${OPERAND}\\s*\\)|${COLUMN})(?:\\s+COLLATE\\s+(?:NOCASE|BINARY))?(?:\\s+(?:ASC|DESC))?\\s*$`,
  'iu',
)

/** Parses a conjunction of equalities and null tests. Null for any other predicate. */
export function parseTests(predicate: string): SqlTest[] | null {
  const tests: SqlTest[] = []
  for (TEST.lastIndex = 0; TEST.lastIndex < predicate.length;) {
    const [term, not, name = '', is = '', literal] = TEST.exec(predicate) ?? []
    // NOT is recognized only directly before a boolean column, so it cannot apply to several terms.
    if (
      term === undefined ||
      (not !== undefined && (is !== '' || literal !== undefined || /NOT\s*\(/i.test(term)))
    )
      return null
    const column = unquote(name)
    if (/NULL/i.test(is)) tests.push({ column, value: null, ...(/NOT/i.test(is) && { isNegated: true }) })
    else if (literal?.startsWith("'")) tests.push({ column, value: unquote(literal) })
    else if (/\d/.test(literal ?? '')) tests.push({ column, value: BigInt(literal as string) })
    else tests.push({ column, value: not === undefined && !/FALSE/i.test(literal ?? is) })
  }
  return tests
}

/** Parses a key of an index: a column, or `lower(column)`. Null for any other expression. */
export function parseIndexKey(key: string): { readonly column: string; readonly isLower: boolean } | null {
  const [, lower, plain] = INDEX_KEY.exec(key) ?? []
  const name = lower ?? plain
  return name === undefined ? null : { column: unquote(name), isLower: lower !== undefined }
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
