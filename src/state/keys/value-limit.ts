/**
 * The value size limit of a write. The limit affects replies, so from state machine version 2 on it is stored in the WAL
 * with the command, and every replica and every replay uses the limit of the gateway that accepted the write.
 */
import type { KvCommand } from './command.ts'

/** The maximum size of a string or hash field. It is also the limit for a command that does not carry its own. */
export const VALUE_BYTES_MAX = 64 * 1024 * 1024

/** Returns the command that a gateway proposes: `command`, with the gateway's value size limit attached if necessary. */
export function withValueLimit(command: KvCommand, maxValueBytes: number): KvCommand {
  if (maxValueBytes === VALUE_BYTES_MAX) return command
  return command.kind === 'client' || command.kind === 'transaction' ? { ...command, maxValueBytes } : command
}

export function valueLimitOf(command: KvCommand): number | undefined {
  return command.kind === 'client' || command.kind === 'transaction' ? command.maxValueBytes : undefined
}
