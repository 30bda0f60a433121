/**
 * JSON that preserves 64-bit integers, which do not fit in a number, as `{ "int64": "digits" }`. An ordinary
 * object whose only key is `int64` is escaped with a list: `{ "int64": [value] }`.
 */
const KEY = 'int64'
/**
 * The prefix that identifies an encoded integer. The text is checked for it first, because a replacer or reviver makes
 * serializing and parsing several times slower.
 */
const MARK = `{"${KEY}":`

export function toWideJson(value: unknown): string {
  try {
    const text = JSON.stringify(value)
    if (!text.includes(MARK)) return text
  } catch (error) {
    // A bigint throws a TypeError. Any other TypeError is thrown again by the call below.
    if (!(error instanceof TypeError)) throw error
  }
  return JSON.stringify(value, mark)
}

/** Throws a `SyntaxError` for invalid JSON. */
export function fromWideJson(text: string): unknown {
  return text.includes(MARK) ? JSON.parse(text, revive) : JSON.parse(text)
}

function mark(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return { [KEY]: String(value) }
  return isMarked(value) ? { [KEY]: [value[KEY]] } : value
}

function revive(_key: string, value: unknown): unknown {
  if (!isMarked(value)) return value
  const marked = value[KEY]
  if (typeof marked === 'string') return BigInt(marked)
  return Array.isArray(marked) ? { [KEY]: marked[0] as unknown } : value
}

function isMarked(value: unknown): value is { readonly [KEY]: unknown } {
  return (
    typeof value === 'object' &&
    value !== null &&
    Object.hasOwn(value, KEY) &&
    Object.keys(value).length === 1
  )
}
