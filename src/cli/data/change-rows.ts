/**
 * `holdfast tables update` and `delete`.
 *
 * Failure model: the change is one call, which is not retried. It is not sent if the number of matching rows changed during the prompt.
 */

import { Buffer } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import type { Filter, Id, Row } from '../../api/api.ts'
import { invalidArgument } from '../../api/arguments.ts'
import type { FieldDescription } from '../../api/browse/describe-table.ts'
import { parseReference } from '../../api/browse/row-references.ts'
import type { CallNode } from '../../api/operations/table.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { rowsText } from '../../cli-support/progress-bar.ts'
import { sendAlone } from '../../library/commits/frame-sender.ts'
import { COMPOSITE_KEY_NAME } from '../../state/tables/columns/sharding.ts'
import { parseExactJson } from '../../state/tables/values/exact-json.ts'
import { INTEGER_TEXT } from '../../state/tables/values/scalar-values.ts'
import { lacksOffset, parseTimestamp } from '../../state/tables/values/timestamps.ts'
import { toBase64Value, toIsoDate } from '../../transfer/import/files/declared-text.ts'
import { markField } from '../../transfer/import/mark-microseconds.ts'
import type { View, ViewFlags } from './view.ts'

export type ChangeFlags = Pick<ViewFlags, 'filter'> & {
  readonly ids: readonly string[]
  readonly set?: readonly string[]
  readonly null?: readonly string[]
  readonly yes?: true
}

export async function changeRows(
  verb: 'update' | 'delete',
  call: CallNode,
  name: string,
  flags: ChangeFlags,
  context: CommandContext,
): Promise<View> {
  const { ask } = context
  const { fields } = await call('browse.describe', name)
  const selection = selectionOf(fields, flags)
  const changes = verb === 'update' ? changesOf(fields, flags, context) : null
  const count = await call('count', name, selection)
  if (count === 0) return { json: { rows: 0 }, text: '', note: 'no rows match' }
  if (flags.yes !== true) {
    if (ask === undefined)
      throw invalidArgument(`this would ${verb} ${rowsText(count)}; pass --yes to confirm`)
    const answer = await ask(`${verb} ${rowsText(count)} of ${name}? [y/N] `)
    if (!/^y(es)?$/i.test(answer.trim())) return { json: { rows: 0 }, text: '', note: 'nothing was changed' }
    const now = await call('count', name, selection)
    if (now !== count) throw invalidArgument(`the selection now has ${rowsText(now)}; nothing was changed`)
  }
  if (changes !== null) await markMicroseconds(call, name, fields, changes)
  const change: RowChange =
    changes === null ? ['Delete', name, selection] : ['Update', name, selection, undefined, { changes }]
  const rows = ((await sendAlone({ call }, ['change', change])) as number | null) ?? count
  return { json: { rows }, text: `${verb}d ${rowsText(rows)}\n` }
}

/** Without the mark, a row would not match the `Date` that is read from it. */
async function markMicroseconds(
  call: CallNode,
  table: string,
  fields: readonly FieldDescription[],
  changes: Row,
): Promise<void> {
  for (const { name, type, hasMicroseconds } of fields) {
    const time = type === 'Timestamptz' && !hasMicroseconds ? parseTimestamp(String(changes[name])) : null
    if (time !== null && time % 1_000n !== 0n) await markField(call, table, name)
  }
}

function selectionOf(fields: readonly FieldDescription[], { ids, filter }: ChangeFlags): Filter {
  if (ids.length > 0 === (filter !== undefined) || filter?.trim() === '')
    throw invalidArgument('pass either IDs or a --filter that is not empty')
  if (filter !== undefined) return { filter }
  const key = fields.find(({ attributes }) => attributes.includes('primary key')) as FieldDescription
  const shardKey = fields.find((field) => field !== key && field.attributes.includes('shard key'))?.name
  const parseId = (id: string): Id => {
    if (key.type !== 'Int64') return id
    if (INTEGER_TEXT.test(id)) return BigInt(id)
    throw invalidArgument(`the primary key '${key.name}' is an integer, and ${JSON.stringify(id)} is not`)
  }
  return {
    filter: `${shardKey === undefined ? key.name : COMPOSITE_KEY_NAME} in {ids}`,
    values: { ids: ids.map((id) => parseReference(shardKey, id, parseId)) },
  }
}

function changesOf(
  fields: readonly FieldDescription[],
  { set = [], null: cleared = [] }: ChangeFlags,
  context: CommandContext,
): Row {
  if (set.length + cleared.length === 0) throw invalidArgument('pass --set FIELD=VALUE or --null FIELD')
  const isDynamic = fields.some(({ attributes }) => attributes.includes('dynamic fields'))
  const assigned = set.map((pair): [string, unknown] => {
    const [, name, text = ''] = /^([^=]+)=(.*)$/s.exec(pair) ?? []
    if (name === undefined) throw invalidArgument('--set takes FIELD=VALUE')
    const type = fields.find((field) => field.name === name)?.type
    if (type === undefined && !isDynamic) throw invalidArgument(`the table has no field '${name}'`)
    try {
      return [name, parseValue(type ?? '', text)]
    } catch (error) {
      if (type === undefined) return [name, text]
      throw invalidArgument(
        `--set ${name}: ${error instanceof SyntaxError ? 'write the value as JSON, such as 7, true or ["a"]' : (error as Error).message}`,
      )
    }
  })
  const changes = Object.fromEntries([...assigned, ...cleared.map((name) => [name, null] as const)])
  for (const [name, value] of assigned)
    if (!isDeepStrictEqual(changes[name], value))
      context.writeError(
        `warning: field '${name}' is given several values; only --null or the last --set applies\n`,
      )
  return changes
}

function parseValue(type: string, text: string): unknown {
  if (/^(VarChar|Text|Geometry)/.test(type)) return text
  if (type.startsWith('Bytes'))
    return Buffer.from(
      toBase64Value(text, () => {}),
      'base64',
    )
  if (type !== 'Timestamptz') return parseExactJson(text)
  const iso = toIsoDate(text)
  // As in an import, a day without a time is midnight UTC. The node refuses any other time that lacks an offset.
  return !text.includes(':') && lacksOffset(iso) ? `${iso}Z` : iso
}
