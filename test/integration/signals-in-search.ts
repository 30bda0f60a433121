/** Preloaded into a node: its first usearch search sends the process two stop signals, and then stays in native code for a while. */
import { createRequire } from 'node:module'

const DURATION_MS = 1_000

type Searcher = { search: (...args: unknown[]) => unknown }

const { prototype } = (createRequire(import.meta.url)('usearch') as { Index: { prototype: Searcher } }).Index
const { search } = prototype
prototype.search = function (this: Searcher, ...args) {
  prototype.search = search
  process.kill(process.pid, 'SIGTERM')
  process.kill(process.pid, 'SIGINT')
  for (const endMs = performance.now() + DURATION_MS; performance.now() < endMs;) search.apply(this, args)
  return search.apply(this, args)
}
