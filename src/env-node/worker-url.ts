/**
 * Locates a worker's source file, which has the same extension as its owner. Sources run as `.ts`
 * and the published build as `.js`, and the compiler does not rewrite URLs.
 */
import assert from 'node:assert/strict'

/** `owner` is the caller's `import.meta.url`, `name` the worker's path relative to it, without extension. */
export function workerUrl(owner: string, name: string): URL {
  const extension = owner.endsWith('.ts') ? '.ts' : '.js'
  assert(owner.endsWith(extension), `not a module of this program: ${owner}`)
  return new URL(`./${name}${extension}`, owner)
}
