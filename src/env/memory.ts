/** The memory of the process, as the operating system limits it. */
import type { HeapSizes, MemorySizes } from '../base/memory-plan.ts'

export type Memory = MemorySizes & {
  /** The limit is that of a container or another cgroup, and not the size of the host. */
  readonly isCgroup: boolean
}

export interface ProcessMemory {
  measure(): Memory
  /** Runs a full garbage collection on the calling thread. */
  collectGarbage(): void
  /** The heap of the calling thread. Null if the JavaScript engine reports no limit. */
  measureHeap?(): HeapSizes | null
  /** Pauses the application that embeds the node, if any, for a full garbage collection. Call only to avoid a refusal. */
  collectApplicationGarbage?(): Promise<void>
}

export const UNLIMITED_MEMORY: Memory = {
  limitBytes: Number.POSITIVE_INFINITY,
  availableBytes: Number.POSITIVE_INFINITY,
  isCgroup: false,
}

/** Advice that names the limit in effect, to follow "or". */
export function memoryAdvice({ limitBytes, isCgroup }: Memory): string {
  const size = `${Math.round(limitBytes / 2 ** 20)} MiB`
  return isCgroup
    ? `raise the memory limit of the container or cgroup (${size})`
    : `free or add memory on the host (${size})`
}
