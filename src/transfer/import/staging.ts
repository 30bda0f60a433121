/** A new table is filled under a staging name and renamed at the end, so it appears atomically. */

import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { showText } from '../../base/display/show-bytes.ts'
import type { Reporter } from '../../cli-support/progress-bar.ts'
import { type Definition, isUniqueIndex } from '../../server/export-format/definition-format.ts'
import { isRefusal, orElse } from '../node-connection.ts'
import type { Checkpoint } from './checkpoint.ts'

const NAME_CHARS_MAX = 200
const LOAD_POLL_MS = 100

export function isStagingName(name: string): boolean {
  return /^_import_.+_[0-9a-f]{8}$/.test(name)
}

export async function hasTable(call: CallNode, name: string): Promise<boolean> {
  return (await orElse(call('readDefinition', name), null, 'collectionNotFound', 'databaseNotFound')) !== null
}

export async function listStaging(call: CallNode, table: string): Promise<string[]> {
  return (await call('list')).filter((name) => name.replace(/[0-9a-f]{8}$/, '') === stagingPrefix(table))
}

function stagingPrefix(table: string): string {
  return `_import_${table.slice(0, NAME_CHARS_MAX)}_`
}

/** Creates the table without its indexes. The name ends with eight hexadecimal digits, of which `tag` gives the first. */
export async function createStaging(
  call: CallNode,
  table: string,
  {
    indexes: _indexes,
    aliases: _aliases,
    references: _references,
    partitions = [],
    ...definition
  }: Definition,
  tag = '',
): Promise<string> {
  const name = stagingPrefix(table) + tag + randomBytes(4).toString('hex').slice(tag.length)
  await call('createFromDefinition', name, { ...definition, schema: { ...definition.schema, name: table } })
  await call('createFromDefinition', name, { partitions }).catch(async (error: unknown) => {
    if (isRefusal(error)) await call('drop', name)
    throw error
  })
  return name
}

export function lostAlias(alias: string, table: string): string {
  return showText(
    `not copied: the alias ${alias}; to add it, call db.tables.setAlias('${alias}', '${table}')`,
  )
}

/** Makes generated keys start above `keyMax`. */
export async function raiseKeyFloor(call: CallNode, table: string, keyMax: number): Promise<void> {
  if (keyMax > 0) await call('createFromDefinition', table, { keyMin: keyMax + 1 })
}

/** Indexes a table that has all its rows, and loads it if it `staysLoaded`. */
export async function finishStaging(
  call: CallNode,
  table: string,
  staysLoaded: boolean,
  { indexes, keyMax }: Checkpoint,
  { warn, progress }: Reporter,
): Promise<void> {
  await raiseKeyFloor(call, table, keyMax)
  const { unique = [], plain = [] } = Object.groupBy(indexes, (index) =>
    isUniqueIndex(index) ? 'unique' : 'plain',
  )
  for (const index of plain)
    await call('createFromDefinition', table, { indexes: [index] }).catch((error: unknown) => {
      if (!isRefusal(error)) throw error
      warn(`the index of field '${index.field_name}' was not created: ${error.message}`)
    })
  // The node validates a constraint on the loaded rows. A refusal fails the import, because applications rely on the constraint.
  if (staysLoaded || unique.length > 0)
    await loadTable(call, table, (share) => progress('loading', share)).catch(async (error: unknown) => {
      if (!isRefusal(error)) throw error
      warn(`the table has all its rows but is not loaded: ${error.message}`)
      await call('release', table)
    })
  for (const [at, index] of unique.entries()) {
    progress(`checking that ${index.field_name} is unique`, at / unique.length)
    await call('createFromDefinition', table, { indexes: [index] })
  }
  if (!staysLoaded && unique.length > 0) await call('release', table)
}

/** A table that is still loading counts as loaded, because calls wait for it. */
export async function isLoaded(call: CallNode, table: string): Promise<boolean> {
  return (await call('loadProgress', table)).percent !== null
}

export async function loadTable(
  call: CallNode,
  table: string,
  onProgress: (progress: number) => void,
): Promise<void> {
  await call('load', table)
  for (;;) {
    const { percent, shortage } = await call('loadProgress', table)
    if (shortage !== undefined) throw new HoldfastError(shortage)
    onProgress((percent ?? 0) / 100)
    if (percent === 100) return
    await sleep(LOAD_POLL_MS)
  }
}
