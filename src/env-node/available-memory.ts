/**
 * The memory that the process can still allocate: the least of what the host has available and what each enclosing
 * cgroup's limit leaves. The kernel charges the page cache and the dentry and inode caches to a cgroup but reclaims them on
 * demand, so they count as free.
 *
 * `process.availableMemory()` is not used: it misses the limits of parent cgroups, treats soft limits as hard ones, and
 * counts the page cache as used.
 */

import { readFileSync } from 'node:fs'
import { freemem, totalmem } from 'node:os'
import { join } from 'node:path'
import { getHeapStatistics } from 'node:v8'
import type { Memory, ProcessMemory } from '../env/memory.ts'
import { collectApplicationGarbage, collectGarbage } from './collect-garbage.ts'
import { isOutOfDescriptors } from './limits/open-files.ts'
import { YOUNG_GENERATION_MIB } from './worker-limits.ts'

const CGROUP_V1 = {
  root: '/sys/fs/cgroup/memory',
  limit: 'memory.limit_in_bytes',
  usage: 'memory.usage_in_bytes',
  prefix: 'total_',
}
const CGROUP_V2 = { root: '/sys/fs/cgroup', limit: 'memory.max', usage: 'memory.current', prefix: '' }

export type MemoryHost = {
  readonly platform: string
  readonly totalBytes: number
  readonly freeBytes: number
  readonly residentBytes: () => number
  /** Empty if the file cannot be read. */
  readonly read: (path: string) => string
}

let latest: Memory | null = null

export const nodeMemory: ProcessMemory = {
  measure() {
    try {
      latest = measureMemory(thisHost())
    } catch (error) {
      // No file descriptor is free. Keep the last measurement, or the cgroup's limit would seem to be lifted.
      if (latest === null) throw error
    }
    return latest
  },
  collectGarbage: () => collectGarbage(nodeMemory.measure().availableBytes),
  collectApplicationGarbage,
  measureHeap() {
    // Bun does not run on V8, and only imitates these statistics.
    if ('bun' in process.versions) return null
    const { heap_size_limit, used_heap_size } = getHeapStatistics()
    // The limit includes the young generation, which V8 makes smaller in a small heap.
    const youngBytes = Math.min(YOUNG_GENERATION_MIB * 2 ** 20, heap_size_limit / 2)
    return { limitBytes: heap_size_limit - youngBytes, usedBytes: used_heap_size }
  },
}

export function measureMemory({ platform, totalBytes, freeBytes, residentBytes, read }: MemoryHost): Memory {
  // macOS keeps almost no page free, and its count of free pages omits those that it can reclaim.
  if (platform === 'darwin')
    return { limitBytes: totalBytes, availableBytes: totalBytes - residentBytes(), isCgroup: false }
  const membership = read('/proc/self/cgroup')
  const v1Path = /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(membership)?.[1]
  const files = v1Path === undefined ? CGROUP_V2 : CGROUP_V1
  const names = (v1Path ?? /^0::(.*)$/m.exec(membership)?.[1] ?? '').split('/').filter((name) => name !== '')
  let [limitBytes, availableBytes] = [totalBytes, freeBytes]
  let isSwapDisabled = false
  // Check every level of the cgroup path, because inside a container only the root may exist.
  for (let depth = 0; depth <= names.length; depth++) {
    const file = (name: string): string => read(join(files.root, ...names.slice(0, depth), name))
    const statistics = new Map(
      file('memory.stat')
        .split('\n')
        .map((line) => line.split(' ') as [string, string]),
    )
    // cgroup v1 also reports the limits of ancestors that are not mounted.
    let limit = parseLimit(statistics.get('hierarchical_memory_limit') ?? file(files.limit))
    if (v1Path === undefined) {
      // Above `memory.high`, the kernel throttles a process that it cannot swap out until the process stalls.
      const high = parseLimit(file('memory.high'))
      isSwapDisabled ||= parseLimit(file('memory.swap.max')) === 0
      if (high < limit && (isSwapDisabled || meminfoBytes(read, 'SwapTotal') === 0)) limit = high
    }
    if (limit >= totalBytes) continue
    const cached = (list: string): number => Number(statistics.get(`${files.prefix}${list}_file`) ?? 0)
    // cgroup v1 does not divide kernel memory, so all of it counts there, up to the reclaimable slab of the host.
    const slab =
      v1Path === undefined
        ? Number(statistics.get('slab_reclaimable') ?? 0)
        : Math.min(Number(file('memory.kmem.usage_in_bytes')), meminfoBytes(read, 'SReclaimable'))
    const used = Number(file(files.usage)) - cached('active') - cached('inactive') - slab
    limitBytes = Math.min(limitBytes, limit)
    availableBytes = Math.min(availableBytes, Math.max(0, limit - used))
  }
  return { limitBytes, availableBytes, isCgroup: limitBytes < totalBytes }
}

/** Infinite for "max" and for a missing file. */
function parseLimit(text: string): number {
  const bytes = Number.parseInt(text, 10)
  return Number.isNaN(bytes) ? Number.POSITIVE_INFINITY : bytes
}

function meminfoBytes(read: MemoryHost['read'], name: string): number {
  return 1024 * Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(read('/proc/meminfo'))?.[1] ?? 0)
}

function thisHost(): MemoryHost {
  return {
    platform: process.platform,
    totalBytes: totalmem(),
    freeBytes: freemem(),
    residentBytes: () => process.memoryUsage.rss(),
    read: readOrEmpty,
  }
}

export function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error
    return '' // This level of the hierarchy is not mounted, or lacks the controller.
  }
}
