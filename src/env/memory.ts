/** The memory of the process, as the operating system limits it. */

export type Memory = {
  readonly limitBytes: number
  /** Memory that the process can still allocate. */
  readonly availableBytes: number
  /** The limit is that of a container or another cgroup, and not the size of the host. */
  readonly isCgroup: boolean
}

export interface ProcessMemory {
  measure(): Memory
  /** Runs a full garbage collection on the calling thread. */
  collectGarbage(): void
}

export const UNLIMITED_MEMORY: Memory = {
  limitBytes: Number.POSITIVE_INFINITY,
  availableBytes: Number.POSITIVE_INFINITY,
  isCgroup: false,
}

const MIB = 1024 * 1024
const RESERVE_BYTES_MAX = 64 * MIB
const RESERVE_SHARE = 1 / 16
/**
 * Multiples of the reserve for requests in progress. The order matters: rows are refused first, so the accepted ones can be
 * indexed and loaded again, and neither stops key writes.
 */
const RESERVE_FACTORS = { write: 1, index: 1.25, load: 1.5, insert: 2.5 } as const

/** The memory that must remain available after an activity has allocated its own. */
export function reserveBytesFor(activity: keyof typeof RESERVE_FACTORS, { limitBytes }: Memory): number {
  return RESERVE_FACTORS[activity] * Math.min(RESERVE_BYTES_MAX, limitBytes * RESERVE_SHARE)
}

/** Advice that names the limit in effect, to follow "or". */
export function memoryAdvice({ limitBytes, isCgroup }: Memory): string {
  const size = `${Math.round(limitBytes / MIB)} MiB`
  return isCgroup
    ? `raise the memory limit of the container or cgroup (${size})`
    : `free or add memory on the host (${size})`
}
