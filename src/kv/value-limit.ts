/**
 * The value size limit of a write. It decides replies, so from version 2 on it travels in the WAL with the command, and
 * every replica and every replay uses the limit of the gateway that accepted the write.
 */
import type { KvCommand } from './command.ts'

/** The largest string or hash field. Also the limit of a command that carries none. */
export const VALUE_BYTES_MAX = 64 * 1024 * 1024
/** The first state machine version whose commands carry their limit. */
export const VALUE_LIMIT_VERSION = 2

/** The write as a gateway with this limit proposes it. */
export function withValueLimit(command: KvCommand, maxValueBytes: number, clusterVersion: number): KvCommand {
  if (maxValueBytes === VALUE_BYTES_MAX || clusterVersion < VALUE_LIMIT_VERSION) return command
  return command.kind === 'client' || command.kind === 'transaction' ? { ...command, maxValueBytes } : command
}

export function valueLimitOf(command: KvCommand): number | undefined {
  return command.kind === 'client' || command.kind === 'transaction' ? command.maxValueBytes : undefined
}
