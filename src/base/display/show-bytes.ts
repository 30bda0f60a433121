/**
 * Turns stored data into text that is safe to show in a terminal or a page: it contains no control characters, and no
 * characters that reorder the text around them.
 */
import { Buffer, isUtf8 } from 'node:buffer'
import { type ByteString, bufferToBytes, bytesToBuffer, bytesToUtf8, utf8ToBytes } from '../bytes.ts'

export const UNSAFE = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu
const UNSAFE_IN_LINES = /(?![\n\t])[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu
const ESCAPES: Readonly<Record<string, string>> = { '\n': 'n', '\r': 'r', '\t': 't', '"': '"', '\\': '\\' }
const UNESCAPES = new Map(Object.entries(ESCAPES).map(([character, letter]) => [letter, character]))

/** Plain text stays as it is. Other bytes are quoted and escaped, as in redis-cli. `parseShown` is the inverse. */
export function showBytes(bytes: ByteString): string {
  const text = textOf(bytes)
  if (text === null) return `"${bytes.replace(/[^ -~]|["\\]/g, escapeBytes)}"`
  if (text.search(UNSAFE) < 0 && !/^$|^["\s]|\s$/.test(text)) return text
  const escaped = text
    .replace(/["\\]/g, escapeBytes)
    .replace(UNSAFE, (character) => escapeBytes(utf8ToBytes(character)))
  return `"${escaped}"`
}

export function parseShown(text: string): ByteString {
  const bytes = bufferToBytes(Buffer.from(text))
  if (!/^".*"$/s.test(bytes)) return bytes
  return bytes
    .slice(1, -1)
    .replace(/\\(x[\da-f]{2}|[nrt"\\])/g, (_, code: string) =>
      code.length === 1 ? (UNESCAPES.get(code) ?? code) : String.fromCharCode(Number(`0${code}`)),
    )
}

/** As `showBytes`, but keeps the line breaks and tabs of text. */
export function showLines(bytes: ByteString): string {
  const text = textOf(bytes)
  return text === null || text.search(UNSAFE_IN_LINES) >= 0 ? showBytes(bytes) : text
}

/** Escapes unsafe characters in messages and names. Unlike `showBytes`, it is not reversible. */
export function showText(text: string): string {
  return text.replace(UNSAFE, (character) => escapeBytes(utf8ToBytes(character)))
}

/** As `showText`, but keeps line breaks and tabs. */
export function showTextLines(text: string): string {
  return text.replace(UNSAFE_IN_LINES, (character) => escapeBytes(utf8ToBytes(character)))
}

/** Null if the bytes are not UTF-8. */
export function textOf(bytes: ByteString): string | null {
  return isUtf8(bytesToBuffer(bytes)) ? bytesToUtf8(bytes) : null
}

function escapeBytes(bytes: ByteString): string {
  return bytes.replace(
    /./gs,
    (byte) => `\\${ESCAPES[byte] ?? `x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`}`,
  )
}
