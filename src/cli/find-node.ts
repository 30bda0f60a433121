/** Where a running node is, for the commands that talk to one by its Redis port. */
import { storageError } from '../base/errors.ts'
import { readEndpoints } from '../runtime/endpoints-file.ts'
import { readPasswordFile } from '../runtime/options/load-options.ts'
import { parseAddress } from '../runtime/options/value-kinds.ts'
import type { NodeTarget } from './ask-node.ts'
import type { CommandContext } from './command-context.ts'
import type { NodeFlags } from './commands/node-flags.ts'
import { findFolders, noNodeServes } from './status/fetch-status.ts'

const DEFAULT_DIRECTORIES = ['./holdfast-data', './holdfast-demo'] as const

export async function findNode(flags: NodeFlags, context: CommandContext): Promise<NodeTarget> {
  const { passwordFile: path } = flags
  const given = context.environment['HOLDFAST_PASSWORD'] ?? null
  const password = path === undefined ? given : await readPasswordFile(path, '--password-file')
  if (flags.redis !== undefined) {
    const address = parseAddress(flags.redis)
    if (address === null) {
      throw storageError('invalidConfiguration', { message: `--redis ${flags.redis} is no HOST:PORT` })
    }
    return { address, password }
  }
  const directories = flags.dataDir === undefined ? DEFAULT_DIRECTORIES : [flags.dataDir]
  for (const folder of await findFolders(directories)) {
    const endpoints = await readEndpoints(folder)
    if (endpoints !== null) return { address: endpoints.redis, password }
  }
  throw await noNodeServes(directories, '--redis')
}
