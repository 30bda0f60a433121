/** One row of the command table: the command's metadata and its executor. */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandInfo } from './command-info.ts'
import type { Reply } from './reply.ts'
import type { KvTransaction } from './transaction.ts'

/**
 * Runs the command. `args[0]` is its name, and the arity was checked. Returns undefined after a cache miss,
 * which the transaction records. The command then runs again from the start, so it must finish all reads
 * before its first write.
 */
export type KvExecutor = (transaction: KvTransaction, args: readonly ByteString[]) => Reply | undefined

export type KvCommandSpec = {
  readonly info: CommandInfo
  readonly execute: KvExecutor
  /** The cluster version that the command, or the options in `args`, need. Absent: every version at which a node serves. */
  readonly minimumVersion?: number | ((args: readonly ByteString[]) => number)
}
