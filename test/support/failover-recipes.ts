/**
 * The client settings of docs/operations/failover.md and docs/clients/sentinel.md. Tests run the pages' code blocks, so that
 * the tested settings are the printed ones.
 */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { compileFunction } from 'node:vm'

const PAGES = ['../../docs/operations/failover.md', '../../docs/clients/sentinel.md']
  .map((page) => readFileSync(new URL(page, import.meta.url), 'utf8'))
  .join('\n')

/** Returns the only code block that contains `marker`. */
export function recipe(marker: string): string {
  const blocks = [...PAGES.matchAll(/^```\w+\n(.*?)^```/gms)].map((match) => match[1] as string)
  const found = blocks.filter((block) => block.includes(marker))
  assert.equal(found.length, 1, `the number of code blocks with "${marker}"`)
  return found[0] as string
}

/** Runs a JavaScript block with the variables of `scope`, and returns the constants that it declares. */
export function runRecipe<Constants>(marker: string, scope: Record<string, unknown>): Constants {
  const code = recipe(marker)
  const names = [...code.matchAll(/^const (\w+)/gm)].map((match) => match[1])
  return compileFunction(`${code}\nreturn { ${names.join()} }`, Object.keys(scope))(...Object.values(scope))
}
