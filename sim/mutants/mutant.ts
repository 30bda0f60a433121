/**
 * A mutant is a planted bug: a few edits to a copy of the sources. It cannot reach the product, because `src` does not
 * import this folder and no build includes it.
 *
 * An edit that does not match exactly once is an error, not a surviving mutant. Otherwise the table would silently go
 * stale as the sources change.
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { Extra } from '../simulations.ts'

export type Mutant = {
  readonly name: string
  /** Where the bug was seen, or which rule it breaks. */
  readonly source: string
  readonly edits: readonly Edit[]
  /** What the simulated clusters need in order to expose the bug. */
  readonly extra?: Extra
  /** The simulation that its file or name selects cannot expose the bug, so only whole clusters judge it. */
  readonly needsCluster?: boolean
  /** Only its directed test judges it. */
  readonly isDirectedOnly?: boolean
}

/** `find` must occur exactly once in the file. */
export type Edit = { readonly file: string; readonly find: string; readonly replace: string }

export class EditMismatchError extends Error {
  override readonly name = 'EditMismatchError'
}

export function edit(file: string, find: string, replace: string): Edit {
  return { file, find, replace }
}

/** Returns the file's text with the edit applied. */
export function edited(text: string, { file, find, replace }: Edit): string {
  const count = find === '' ? 0 : text.split(find).length - 1
  if (count !== 1) throw new EditMismatchError(`${file} has ${count} occurrences of ${JSON.stringify(find)}`)
  if (find === replace) throw new EditMismatchError(`${file}: the edit changes nothing`)
  return text.replace(find, () => replace)
}

export async function plant(mutant: Mutant, folder: string): Promise<void> {
  for (const one of mutant.edits) {
    const file = path.join(folder, one.file)
    await writeFile(file, edited(await readFile(file, 'utf8'), one))
  }
}

/** Selects the tests of `file` whose title contains `title`. */
export type DirectedTest = { readonly file: string; readonly title: string }
