/** Compact command table rows for the data types. */

import type { ByteString } from '../../../../base/bytes.ts'
import type { CommandDocs, CommandFlag, CommandInfo, KeyPositions } from '../../command-info.ts'
import type { KvCommandSpec, KvExecutor } from '../../command-spec.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { guarded } from './control-flow.ts'

/** The arguments of a command. The arity check has ensured that the mandatory ones exist. */
export type Args = readonly [ByteString, ByteString, ByteString, ByteString, ByteString, ...ByteString[]]
type Run = (transaction: Parameters<KvExecutor>[0], args: Args) => ReturnType<KvExecutor>
/** If set, `categories` replaces the ACL category of the command group. */
type Keys = Pick<CommandInfo, 'keys' | 'findKeys'> & Partial<Pick<CommandInfo, 'categories'>>
type Docs = readonly [since: string, complexity: string, summary: string]
type Define = (
  name: string,
  arity: number,
  flags: readonly CommandFlag[],
  docs: Docs,
  run: Run,
  keys?: Keys,
) => KvCommandSpec

export const READ: readonly CommandFlag[] = ['readonly']
export const READ_FAST: readonly CommandFlag[] = ['readonly', 'fast']
/** Commands without `denyoom` are accepted when the disk is full. */
export const WRITE: readonly CommandFlag[] = ['write']
export const WRITE_FAST: readonly CommandFlag[] = ['write', 'fast']
export const GROW: readonly CommandFlag[] = ['write', 'denyoom']
export const GROW_FAST: readonly CommandFlag[] = ['write', 'denyoom', 'fast']

export function keysAt(first: number, last: number): Keys {
  return { keys: { first, last, step: 1 } }
}

/**
 * The key specification of a command with a key count at index `countAt`, followed by the keys. `destination` is an optional
 * key before the count.
 */
export function countedKeys(countAt: number, destination: KeyPositions | null = null): Keys {
  return {
    keys: destination,
    findKeys: (args) => {
      const count = Number(parseInteger(args[countAt] ?? '') ?? 0)
      const sources =
        count > 0 && countAt + count < args.length ? args.slice(countAt + 1, countAt + 1 + count) : []
      return destination === null ? sources : [args[destination.first] as ByteString, ...sources]
    },
  }
}

/** For commands that return undefined after a cache miss, and exist in every cluster version. */
export function plainCommandGroup(group: CommandDocs['group'], category: string): Define {
  return (name, arity, flags, [since, complexity, summary], run, keys = keysAt(1, 1)) => ({
    info: {
      name,
      arity,
      flags,
      categories: [category],
      ...keys,
      docs: { summary, since, group, complexity },
    },
    execute: run as KvExecutor,
  })
}

/** For commands that use the early exits of control-flow.ts. */
export function commandGroup(group: CommandDocs['group'], category: string): Define {
  const define = plainCommandGroup(group, category)
  return (...row) => {
    const { info, execute } = define(...row)
    return { info, execute: guarded(execute) }
  }
}
