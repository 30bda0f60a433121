/**
 * V8 represents a substring, and a concatenation that includes one, as a reference to its source. A short string that is kept can
 * thus retain a whole request.
 */
import { Buffer } from 'node:buffer'

/** V8 copies shorter substrings. */
const SLICED_CHARS_MIN = 13

/** The first `charsMax` characters of `text`, sharing no memory with it. */
export function copyString(text: string, charsMax: number = text.length): string {
  const prefix = text.slice(0, charsMax)
  return prefix.length < SLICED_CHARS_MIN ? prefix : Buffer.from(prefix, 'utf16le').toString('utf16le')
}
