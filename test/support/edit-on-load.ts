/** Changes source files as this thread imports them, so that a process can run edited code without a copy of the checkout. */
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { type Edit, edited } from '../../sim/mutants/mutant.ts'

/** The import fails if an edit does not match exactly once. */
export function editOnLoad(edits: readonly Edit[]): void {
  registerHooks({
    load: (url, context, next) => {
      const loaded = next(url, context)
      const matching = edits.filter(({ file }) => url.endsWith(`/${file}`))
      if (matching.length === 0) return loaded
      return { ...loaded, source: matching.reduce(edited, readFileSync(new URL(url), 'utf8')) }
    },
  })
}
