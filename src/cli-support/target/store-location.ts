/** Object store arguments: a URL, or a plain directory path. */
import { lookup } from 'node:dns/promises'
import { mkdir } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { isAbsolute } from 'node:path'
import { storageError } from '../../base/errors/errors.ts'
import { type Address, isUnixSocket } from '../../env/network.ts'
import { expandHome } from '../../runtime/options/expand-home.ts'
import { isLoopback } from '../../runtime/options/validate-options.ts'
import { toStoreUrl } from '../../runtime/options/value-kinds.ts'
import type { EnvironmentContext } from './settings.ts'

export function storeUrl(text: string, { environment }: EnvironmentContext): string {
  return toStoreUrl(expandHome(text, environment))
}

/**
 * The URL of a store that `node` will write to. For a plain path and a local node, creates the directory but not its
 * parents, whose absence may mean that a disk is not mounted.
 */
export async function prepareDestination(
  text: string,
  node: Address,
  context: EnvironmentContext,
): Promise<string> {
  const url = storeUrl(text, context)
  if (url === text) return url
  if (isUnixSocket(node) || (await isLocal(node.host))) {
    await mkdir(new URL(url)).catch((error: NodeJS.ErrnoException) => {
      // Tolerate some failures here: the node reports a missing directory itself, and may have access to one that this process
      // does not.
      if (error.code !== 'EEXIST' && error.code !== 'ENOENT' && !isAbsolute(text)) throw error
    })
  } else if (!isAbsolute(text)) {
    throw storageError('invalidConfiguration', {
      message: `${text} is a relative path, but the node that writes to it runs on ${node.host}`,
      hint: 'Use an absolute path on that host, or an object store URL.',
    })
  }
  return url
}

async function isLocal(host: string): Promise<boolean> {
  const { address } = await lookup(host)
  return (
    isLoopback(address) ||
    Object.values(networkInterfaces())
      .flat()
      .some((one) => one?.address === address)
  )
}
