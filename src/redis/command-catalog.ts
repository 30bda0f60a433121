/** Command metadata without executors, for COMMAND and the reference page. */
import type { ByteString } from '../base/bytes.ts'
import type { CommandInfo } from '../state/keys/command-info.ts'
import type { ErrorReply } from '../state/keys/reply.ts'

export type CatalogEntry = {
  readonly info: CommandInfo
  /** Named `container|subcommand`, in the order of the reference page. */
  readonly subcommands: readonly CommandInfo[]
}

export interface CommandCatalog {
  /** Sorted by name. */
  readonly entries: readonly CatalogEntry[]
  /** Case-insensitive. Also accepts `container|subcommand`. */
  describe(name: ByteString): CatalogEntry | null
  /** The command that the non-empty `args` call, or the error reply if they match none. */
  resolve(args: readonly ByteString[]): (CatalogEntry & { readonly kind: 'entry' }) | ErrorReply
}
