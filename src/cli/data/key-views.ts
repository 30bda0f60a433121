/** `holdfast keys scan` and `holdfast keys show`. */

import { showEntry } from '../../api/browse/display.ts'
import type { KeyInfo, KeysPage } from '../../api/browse/list-keys.ts'
import { pairsOf, VALUE_COLUMNS, type ValuePage } from '../../api/browse/read-value.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { type ByteString, bytesToBuffer } from '../../base/bytes.ts'
import { parseShown, showBytes, textOf } from '../../base/display/show-bytes.ts'
import { showAge } from '../../base/display/show-quantity.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import type { View, ViewFlags } from './view.ts'

export async function findKeys(
  call: CallNode,
  pattern: string | undefined,
  flags: ViewFlags,
): Promise<KeysPage> {
  const limit = Number(flags.limit)
  const query = { pattern: parseShown(pattern ?? '*'), type: flags.type }
  const keys: KeyInfo[] = []
  let cursor = flags.cursor
  let namesake: KeyInfo | undefined
  do {
    const page = await call('browse.keys', { ...query, cursor, limit: limit - keys.length })
    keys.push(...page.keys)
    namesake ??= page.namesake
    cursor = page.cursor ?? undefined
  } while (cursor !== undefined && keys.length < limit)
  return { keys, cursor: cursor ?? null, ...(namesake && { namesake }) }
}

export async function scanKeys(call: CallNode, pattern: string | undefined, flags: ViewFlags): Promise<View> {
  const { keys, cursor, namesake } = await findKeys(call, pattern, flags)
  const hint = namesake === undefined ? '' : `, but a ${namesake.type} has this name; keys show prints it`
  const rows = keys.map(({ key, type, size, ttlMs }) => [
    showBytes(key),
    type,
    size,
    ttlMs === null ? '-' : showAge(ttlMs),
  ])
  return {
    json: { keys: keys.map((info) => ({ ...info, key: toJson(info.key) })), cursor },
    text: keys.length === 0 ? '' : renderColumns(['KEY', 'TYPE', 'SIZE', 'EXPIRES IN'], rows),
    note: keys.length === 0 ? `no keys match${hint}` : continuation(cursor),
  }
}

export async function showKey(call: CallNode, name: string | undefined, flags: ViewFlags): Promise<View> {
  const query = { cursor: flags.cursor, limit: Number(flags.limit) }
  const page = await call('browse.value', parseShown(name ?? ''), query)
  const { key, type, size, ttlMs, cursor } = page
  const rows = page.entries.map((entry) => showEntry(type, entry))
  const headings = VALUE_COLUMNS[type].map((heading) => heading.toUpperCase())
  const unit = `${type === 'string' ? 'byte' : 'element'}${size === 1 ? '' : 's'}`
  const summary = `${type}, ${size} ${unit}, ${ttlMs === null ? 'no expiry' : `expires in ${showAge(ttlMs)}`}`
  return {
    json: { key: toJson(key), type, size, ttlMs, value: valueToJson(page), cursor },
    text: type === 'string' ? `${rows[0]?.[0]}\n` : renderColumns(headings, rows),
    note: cursor === null ? summary : `${summary}; ${continuation(cursor)}`,
  }
}

export function continuation(cursor: string | null): string | undefined {
  return cursor === null ? undefined : `continue with --cursor ${cursor}`
}

export function valueToJson({ type, entries }: ValuePage): unknown {
  const items = entries.map(([first = '', ...rest]) => {
    const [second = ''] = rest
    if (type === 'queue') {
      const [state, attempt, runAt, error, data] = rest.map(toJson)
      return { id: first, state, attempt: Number(attempt), runAt, error: error || null, data }
    }
    if (type === 'hash') return { field: toJson(first), value: toJson(second) }
    if (type === 'zset') return { member: toJson(first), score: Number(second.replace('inf', 'Infinity')) }
    if (type === 'stream') return { id: first, fields: pairsOf(rest).map((pair) => pair.map(toJson)) }
    return toJson(type === 'list' ? second : first)
  })
  return type === 'string' ? items[0] : items
}

export function toJson(bytes: ByteString): string | { readonly base64: string } {
  return textOf(bytes) ?? { base64: bytesToBuffer(bytes).toString('base64') }
}
