/** Structured cloning refuses a Proxy, overflows the stack on deep values, and would not decode an `EncodedValue`. The value codec copies all three. */
import { isProxy } from 'node:util/types'
import { EncodedValue, SHALLOW_DEPTH } from '../../state/tables/values/value-codec.ts'

export function needsCodec(value: unknown, depth = 0): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false
  if (depth >= SHALLOW_DEPTH || isProxy(value) || value instanceof EncodedValue) return true
  const items: unknown[] = Array.isArray(value) ? value : Object.values(value)
  return items.some((item) => typeof item === 'object' && needsCodec(item, depth + 1))
}
