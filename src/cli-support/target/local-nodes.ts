/** Finds nodes through the sockets or the `endpoints.json` in their data directories. */

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { storageError } from '../../base/errors/errors.ts'
import { findHolder, isAlive } from '../../env-node/locks/directory-lock.ts'
import { type Endpoints, readEndpoints, WAITING_FILE } from '../../runtime/endpoints-file.ts'
import { findSharedNode } from './shared-node.ts'

const NODES_MAX = 1_000

/** `who` names the node in messages. */
export type LocalNode = Omit<Endpoints, 'peer'> & { readonly who: string }

/**
 * Searches `roots` and their subdirectories (the layout of `holdfast demo`). Running processes come first; the others
 * stay in the list because the pid of a node in a container means nothing here. Throws if the only node is starting.
 */
export async function findLocalNodes(roots: readonly string[]): Promise<readonly LocalNode[]> {
  const directories = (await Promise.all(roots.map(withSubdirectories))).flat()
  const nodes: LocalNode[] = []
  for (const directory of directories) {
    const endpoints =
      (await findSharedNode(directory)) ??
      (await readEndpoints(directory)) ??
      (await readEndpoints(directory, WAITING_FILE))
    if (endpoints === null) continue
    const { nodeId, pid } = endpoints
    nodes.push({
      ...endpoints,
      who: `node ${nodeId} (${directory}, pid ${pid}${isAlive(pid) ? '' : ', not running'})`,
    })
  }
  if (nodes.length === 0) for (const directory of directories) await rejectIfStarting(directory)
  return nodes.sort((left, right) => Number(isAlive(right.pid)) - Number(isAlive(left.pid)))
}

async function rejectIfStarting(directory: string): Promise<void> {
  const holder = await findHolder(directory)
  if (holder === null) return
  if (holder.isEmbedded)
    throw storageError('connectionFailed', {
      message: `an application (process ${holder.processId}) has opened ${directory} as a library, without ports for admin commands`,
      hint: 'For a backup, call db.backup() in the application. For other commands, pass shared: true to open().',
    })
  throw storageError('connectionFailed', {
    message: `the node in ${directory} (process ${holder.processId}) is not serving yet`,
    hint: 'Check its log: it may be waiting for a quorum or for the cluster to join.',
  })
}

async function withSubdirectories(root: string): Promise<readonly string[]> {
  try {
    if ((await readEndpoints(root)) !== null) return [root]
    const entries = await readdir(root, { withFileTypes: true })
    const names = entries
      .filter((entry) => entry.isDirectory() && entry.name !== 'lost+found')
      .map(({ name }) => name)
    return [root, ...names.sort().map((name) => join(root, name))].slice(0, NODES_MAX)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return []
    throw error
  }
}
