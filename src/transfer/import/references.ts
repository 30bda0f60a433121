/**
 * Adds the references of imported tables. An import adds them after it has written all rows, so it can load the tables, and the rows
 * of a cycle, in any order.
 *
 * Failure model: adding a reference again has no effect, so a resumed import repeats the step.
 */

import type { CallNode } from '../../api/operations/table.ts'
import { showText } from '../../base/display/show-bytes.ts'
import type { StorageError } from '../../base/errors/errors.ts'
import type { Reporter } from '../../cli-support/progress-bar.ts'
import type { Definition } from '../../server/export-format/definition-format.ts'
import type { DeclaredReference } from '../../state/tables/catalog/references.ts'
import { isRefusal } from '../node-connection.ts'
import { invalidInput } from './source.ts'
import { hasTable } from './staging.ts'

const NO_PARENT = 'that table does not exist'

type LostReference = { readonly reference: DeclaredReference; readonly reason: string }

/**
 * Adds a reference, for which the node checks the child's rows. Returns null on success, or else the node's reason for refusing it.
 * `current` maps the final name of each staging table to the name that it has now.
 */
export async function addReference(
  call: CallNode,
  child: string,
  reference: DeclaredReference,
  current: ReadonlyMap<string, string>,
): Promise<string | null> {
  const nameOf = (name: string): string => current.get(name) ?? name
  try {
    await call('addReference', nameOf(child), { ...reference, table: nameOf(reference.table) })
    return null
  } catch (error) {
    if (!isRefusal(error)) throw error
    return [...current].reduce((text, [name, staging]) => text.replaceAll(staging, name), error.message)
  }
}

/**
 * Chooses the references for the copy of one table. A reference to the table itself leads to the copy. A copy under another name
 * takes no other reference, because it would start to restrict the deletes from the original's parents, or to follow them.
 */
export function referencesOfCopy(
  { schema, references = [] }: Definition,
  table: string,
  warn: Reporter['warn'],
): DeclaredReference[] {
  return references.flatMap((reference) => {
    if (reference.table === schema.name) return { ...reference, table }
    if (table === schema.name) return reference
    warn(lostReference(table, { reference, reason: `the copy is not named ${schema.name}` }))
    return []
  })
}

/** Throws if a parent is missing, so that the import fails before it has copied the rows. */
export async function requireParents(
  call: CallNode,
  table: string,
  references: readonly DeclaredReference[],
): Promise<void> {
  const lost: LostReference[] = []
  for (const reference of references)
    if (!(await hasParent(call, table, reference))) lost.push({ reference, reason: NO_PARENT })
  if (lost.length > 0) throw lostReferencesError(lost)
}

async function hasParent(call: CallNode, table: string, reference: DeclaredReference): Promise<boolean> {
  return reference.table === table || (await hasTable(call, reference.table))
}

/** Adds the references of one table, and returns those that it could not add. */
export async function addReferencesOfCopy(
  call: CallNode,
  table: string,
  staging: string,
  references: readonly DeclaredReference[],
  { progress }: Reporter,
): Promise<LostReference[]> {
  const lost: LostReference[] = []
  for (const [at, reference] of references.entries()) {
    progress(`checking the reference to ${reference.table}`, at / references.length)
    const reason = (await hasParent(call, table, reference))
      ? await addReference(call, table, reference, new Map([[table, staging]]))
      : NO_PARENT
    if (reason !== null) lost.push({ reference, reason })
  }
  return lost
}

export function lostReferencesError(lost: readonly LostReference[]): StorageError {
  return invalidInput(
    showText(`the copy would lose ${lost.map(describeLoss).join(', and ')}; no table was created`),
    'Import each parent table first, with all its rows. To import this table without the reference, pass --allow-loss rule.',
  )
}

function describeLoss({ reference: { from, table }, reason }: LostReference): string {
  return `the reference (${from.join(', ')}) to ${table}, because ${reason}`
}

/** The warning for a reference that the copy omits. */
export function lostReference(child: string, lost: LostReference): string {
  const { from, table, to, onDelete } = lost.reference
  const list = (names: readonly string[]): string => `['${names.join("', '")}']`
  const rule = `{ from: ${list(from)}, table: '${table}', ${to ? `to: ${list(to)}, ` : ''}onDelete: '${onDelete}' }`
  return showText(
    `not copied: ${describeLoss(lost)}; to add it, call db.tables.addReference('${child}', ${rule})`,
  )
}
