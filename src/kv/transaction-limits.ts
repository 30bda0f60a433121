/** Limits on the number of commands and watched keys in a transaction. In practice, applications reach the byte limits first. */

/** The cluster version that introduced large transactions and the execution of large commands in parts. */
export const LARGE_COMMANDS_VERSION = 4

/** Equal to the argument limit of a single command. */
export const TRANSACTION_COMMANDS_MAX = 1_048_576
export const WATCHED_KEYS_MAX = 1_048_576
/** Earlier versions cannot decode a transaction with more commands or more watched keys. */
export const SMALL_TRANSACTION_MAX = 16_384

export function transactionCommandsMax(machineVersion: number): number {
  return machineVersion < LARGE_COMMANDS_VERSION ? SMALL_TRANSACTION_MAX : TRANSACTION_COMMANDS_MAX
}
