/** Structured cloning refuses a Proxy and overflows the stack on deep values. The value codec copies both. */
import { isProxy } from 'node:util/types'
import { SHALLOW_DEPTH } from './value-codec.ts'

export function needsCodec(value: unknown, depth = 0): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false
  if (depth >= SHALLOW_DEPTH || isProxy(value)) return true
  const items: unknown[] = Array.isArray(value) ? value : Object.values(value)
  return items.some((item) => typeof item === 'object' && needsCodec(item, depth + 1))
}
