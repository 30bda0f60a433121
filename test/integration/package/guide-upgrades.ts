/** What a reader of the previous release's guide must change in its programs. A page without an entry runs as it is. */

/**
 * One replacement in a program. Without it, the program fails with `refusal`. An edit without a `refusal` either corrects a
 * result that has changed without an error, or only satisfies the compiler.
 */
export type Edit = readonly [before: string, after: string, refusal?: RegExp]

export const GUIDE_UPGRADES: Readonly<Record<string, readonly Edit[]>> = {
  // `alterField` now keeps the stored nulls.
  'schema-changes': [
    ["'title', { default: 'Untitled' }", "'title', { default: 'Untitled', keepNulls: false }"],
  ],
}

export function applyEdits(program: string, edits: readonly Edit[]): string {
  return edits.reduce((text, [before, after]) => text.replaceAll(before, after), program)
}
