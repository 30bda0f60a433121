/** Imports the procedure module, and computes the hash by which operators can tell whether two nodes run the same code. */

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'
import { workerUrl } from '../../env-node/worker-url.ts'

const HASH_CHARS = 16
/** The node's own files are left out, because the thread has loaded some of them before. */
export const OWN_FILES: string = new URL('../../', import.meta.url).href
/**
 * The module gets the node's own package. It therefore needs no installation beside it, and still matches the node's release after
 * an upgrade.
 */
const OWN_ENTRIES: ReadonlyMap<string, URL> = new Map([
  ['holdfast', workerUrl(import.meta.url, '../../index')],
  ['holdfast/connect', workerUrl(import.meta.url, '../../connect')],
])

/**
 * The hash covers the contents of the file and of all files that it imports while it loads, including packages. It covers no
 * path, so it does not depend on where the files are installed.
 */
export async function importModule(
  file: string,
): Promise<{ readonly exports: object; readonly hash: string }> {
  const digests = new Set<string>()
  const hooks = registerHooks({
    resolve(specifier, context, nextResolve) {
      const own = OWN_ENTRIES.get(specifier)
      return own === undefined ? nextResolve(specifier, context) : { url: own.href, shortCircuit: true }
    },
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context)
      if (url.startsWith('file:') && !url.startsWith(OWN_FILES))
        digests.add(hash('sha256', readFileSync(new URL(url))))
      return loaded
    },
  })
  try {
    const exports = (await import(pathToFileURL(file).href)) as object
    return { exports, hash: hash('sha256', [...digests].sort().join()).slice(0, HASH_CHARS) }
  } finally {
    hooks.deregister()
  }
}
