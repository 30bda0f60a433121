/**
 * Makes data safe to log, store and send. Secrets and vectors are recognised by key name and replaced,
 * credentials are removed from URLs, and size and depth are limited. An error's context can therefore neither
 * leak a password nor fill a log.
 *
 * Redaction errs on the side of hiding: `maxTokens` is hidden too. It cannot detect a secret under an
 * unrelated name, so never put users' values or passwords in a context.
 */
import { copyString } from '../copy-string.ts'

export type PlainValue =
  string | number | boolean | null | readonly PlainValue[] | { readonly [key: string]: PlainValue }
export type PlainRecord = { readonly [key: string]: PlainValue }

export const REDACTED = '[redacted]'
const TRUNCATED = '[cut]'

const DEPTH_MAX = 4
const STRING_CHARS_MAX = 1024
const ITEMS_MAX = 32

const SECRET_KEY =
  /pass(word|wd|phrase|code)?s?$|^pwd$|secret|token|credential|authori[sz]ation|^auth$|cookie|(api|access|private|encryption|signing|master|account)[-_ ]?key|vector|embedding/i
// Bounding the scheme's length keeps matching linear rather than quadratic in the length of the text.
const URL_CREDENTIALS = /([a-z][a-z0-9+.-]{0,15}:\/\/)[^/\s]+@/gi

/** A frozen plain copy of `record` without secrets. */
export function redact(record: Readonly<Record<string, unknown>>): PlainRecord {
  return redactRecord(record, 0)
}

/** Removes URL credentials from `text` and truncates it to a length that suits a log line. */
export function redactText(text: string): string {
  const clean = text.replace(URL_CREDENTIALS, `$1${REDACTED}@`)
  const excerpt = copyString(clean, STRING_CHARS_MAX)
  return clean.length <= STRING_CHARS_MAX ? excerpt : `${excerpt}…`
}

function redactRecord(record: Readonly<Record<string, unknown>>, depth: number): PlainRecord {
  const result: Record<string, PlainValue> = {}
  let items = 0
  for (const [key, value] of Object.entries(record)) {
    if (value === undefined) continue
    if (++items > ITEMS_MAX) break
    const plain = SECRET_KEY.test(key) ? REDACTED : redactValue(value, depth + 1)
    // Use `defineProperty`, because an assignment would drop a key named __proto__.
    Object.defineProperty(result, key, { value: plain, enumerable: true })
  }
  return Object.freeze(result)
}

function redactValue(value: unknown, depth: number): PlainValue {
  switch (typeof value) {
    case 'string':
      return redactText(value)
    case 'boolean':
      return value
    case 'number':
      return Number.isFinite(value) ? value : String(value)
    case 'bigint':
      return String(value)
    case 'object':
      return value === null ? null : redactObject(value, depth)
    default:
      return TRUNCATED
  }
}

function redactObject(value: object, depth: number): PlainValue {
  if (depth >= DEPTH_MAX) return TRUNCATED
  if (value instanceof Error) return redactText(`${value.name}: ${value.message}`)
  if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`
  if (Array.isArray(value)) {
    return Object.freeze(value.slice(0, ITEMS_MAX).map((item: unknown) => redactValue(item, depth + 1)))
  }
  return redactRecord({ ...value }, depth)
}
