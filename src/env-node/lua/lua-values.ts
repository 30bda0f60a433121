/**
 * Converts between command replies and what the prelude exchanges with the host. The build converts RESP2 types
 * only, so every other table travels as an array whose first item is a tag.
 */
import assert from 'node:assert/strict'
import { formatDouble } from '../../base/display/format-double.ts'
import type { LuaValue } from '../../env/lua.ts'
import { isWireArray, type WireValue } from './lua-wire.ts'

export const Tag = {
  array: 0,
  error: 1,
  status: 2,
  double: 3,
  map: 4,
  set: 5,
  boolean: 6,
  verbatim: 7,
} as const

function isArray(value: LuaValue): value is readonly LuaValue[] {
  return Array.isArray(value)
}

/** A command's reply as a RESP2 client sees it. */
export function toResp2(value: LuaValue): WireValue {
  if (typeof value !== 'object' || value === null) return value
  if (isArray(value)) return value.map(toResp2)
  switch (value.kind) {
    case 'status':
    case 'error':
      return value
    case 'double':
    case 'verbatim':
      return value.text
    case 'boolean':
      return Number(value.value)
    case 'set':
      return value.members.map(toResp2)
    case 'nestedMap':
      return value.entries.map(toResp2)
    case 'nilArray':
      return null
    default:
      return value.entries.flat().map(toResp2)
  }
}

/** A command's reply after `redis.setresp(3)`, tagged. */
export function toResp3(value: LuaValue): WireValue {
  if (typeof value !== 'object' || value === null) return value
  if (isArray(value)) return [Tag.array, ...value.map(toResp3)]
  switch (value.kind) {
    case 'status':
    case 'error':
      return value
    case 'double':
      return [Tag.double, value.text]
    case 'verbatim':
      return [Tag.verbatim, value.format, value.text]
    case 'boolean':
      return [Tag.boolean, Number(value.value)]
    case 'set':
      return [Tag.set, ...value.members.map(toResp3)]
    case 'map':
    case 'nestedMap':
      return [Tag.map, ...value.entries.flat().map(toResp3)]
    case 'pairs':
      return [Tag.array, ...value.entries.map(toResp3)]
    default:
      return null
  }
}

/** Decodes the tagged value that a script returned. */
export function fromTagged(value: WireValue): LuaValue {
  if (typeof value !== 'object' || value === null) return value
  // Only the build itself replies with an untagged error.
  if (!isWireArray(value)) return { kind: 'error', text: singleLine(`ERR ${value.text}`) }
  const items = value.slice(1).map(fromTagged)
  switch (value[0]) {
    case Tag.array:
      return items
    case Tag.error:
      return { kind: 'error', text: singleLine(trimLineBreaks(items[0] as string)) }
    case Tag.status:
      return { kind: 'status', text: singleLine(items[0] as string) }
    case Tag.double:
      return { kind: 'double', text: numberText(items[0] as string) }
    case Tag.map:
      return { kind: 'map', entries: pairsOf(items) }
    case Tag.set:
      return { kind: 'set', members: items }
    case Tag.boolean:
      return { kind: 'boolean', value: items[0] === 1 }
    default:
      assert(value[0] === Tag.verbatim)
      return { kind: 'verbatim', format: items[0] === 'mkd' ? 'mkd' : 'txt', text: items[1] as string }
  }
}

/** Converts a number that C printed with `%.17g` to the format that Redis uses. */
export function numberText(printed: string): string {
  return printed.endsWith('nan') ? 'nan' : formatDouble(Number(printed.replace('inf', 'Infinity')))
}

function pairsOf(items: readonly LuaValue[]): (readonly [LuaValue, LuaValue])[] {
  return Array.from({ length: items.length / 2 }, (_, at) => [
    items[2 * at] ?? null,
    items[2 * at + 1] ?? null,
  ])
}

/** Uses a loop, because a regular expression would take quadratic time on a run of line breaks followed by other text. */
function trimLineBreaks(text: string): string {
  let end = text.length
  while (text[end - 1] === '\n' || text[end - 1] === '\r') end--
  return text.slice(0, end)
}

/** Replaces line breaks, which would end the reply early, and truncates at the first NUL as Redis does. */
function singleLine(text: string): string {
  return (text.split('\0', 1)[0] as string).replaceAll(/[\r\n]/g, ' ')
}
