/** Limits on the number of commands and watched keys in a transaction. In practice, applications reach the byte limits first. */
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'

/** Equal to the argument limit of a single command. */
export const TRANSACTION_COMMANDS_MAX = 1_048_576
export const WATCHED_KEYS_MAX = 1_048_576
/** Earlier versions cannot decode a transaction with more commands or more watched keys. */
export const SMALL_TRANSACTION_MAX = 16_384

export function transactionCommandsMax(machineVersion: number): number {
  return machineVersion < FEATURE_VERSIONS.largeCommands ? SMALL_TRANSACTION_MAX : TRANSACTION_COMMANDS_MAX
}
