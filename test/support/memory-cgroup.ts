/** A memory cgroup (version 1) for the processes of a test or a benchmark. The kernel kills a process that exceeds its limit. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = '/sys/fs/cgroup/memory'

export const CAN_LIMIT_MEMORY: boolean =
  process.getuid?.() === 0 && existsSync(join(ROOT, 'memory.limit_in_bytes'))

export type MemoryCgroup = {
  /** Prefix of a command line that runs the command in the cgroup, with the same process id. */
  readonly launcher: readonly string[]
  /** Includes the page cache. */
  peakBytes(): number
  oomKills(): number
  /** The memory that the kernel cannot reclaim. */
  anonymousBytes(): number
  setLimit(bytes: number): void
  /** Call after the processes have exited. */
  remove(): void
}

let lastNumber = 0

export function createMemoryCgroup(limitBytes: number): MemoryCgroup {
  // Create the cgroup under this process's own, so that the parent's limit still applies. In a container, only the root cgroup is
  // mounted.
  const own = join(ROOT, /^\d+:memory:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '')
  const directory = join(existsSync(own) ? own : ROOT, `holdfast-${process.pid}-${++lastNumber}`)
  const read = (name: string): string => readFileSync(join(directory, name), 'utf8')
  const setLimit = (bytes: number): void =>
    writeFileSync(join(directory, 'memory.limit_in_bytes'), String(bytes))
  mkdirSync(directory)
  setLimit(limitBytes)
  writeFileSync(join(directory, 'memory.swappiness'), '0')
  return {
    launcher: ['sh', '-c', `echo $$ > ${directory}/cgroup.procs && exec "$@"`, 'sh'],
    peakBytes: () => Number(read('memory.max_usage_in_bytes')),
    oomKills: () => Number(/^oom_kill (\d+)/m.exec(read('memory.oom_control'))?.[1]),
    anonymousBytes: () => Number(/^total_rss (\d+)/m.exec(read('memory.stat'))?.[1]),
    setLimit,
    remove: () => rmdirSync(directory),
  }
}
