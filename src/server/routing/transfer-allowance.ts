/** Extends retry timeouts for large commands: a premature retry doubles the work that delayed the reply. */

const MIB = 1024 * 1024
const MS_PER_MIB = 125

export function transferAllowanceMs(bytes: number): number {
  return Math.floor(bytes / MIB) * MS_PER_MIB
}
