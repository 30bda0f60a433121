/**
 * JSON that keeps integers of 64 bits, which numbers are too short for: `{ "int64": "digits" }`. An object that has just that key by itself
 * is told from them by a list: `{ "int64": [value] }`.
 */
const KEY = 'int64'
/** Looked for first: a function called for each value makes writing and reading several times slower. */
const MARK = `{"${KEY}":`

export function toWideJson(value: unknown): string {
  try {
    const text = JSON.stringify(value)
    if (!text.includes(MARK)) return text
  } catch (error) {
    // That is how a bigint shows; what else is wrong shows again below.
    if (!(error instanceof TypeError)) throw error
  }
  return JSON.stringify(value, mark)
}

/** Throws a `SyntaxError` for what is not JSON. */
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
