/** A memory cgroup (v1 or v2) for the processes of a test or a benchmark. The kernel kills a process that exceeds its limit. */
import assert from 'node:assert/strict'
import { accessSync, constants, existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const V1 = {
  limit: 'memory.limit_in_bytes',
  swap: 'memory.swappiness',
  peak: 'memory.max_usage_in_bytes',
  events: 'memory.oom_control',
  anonymous: /^total_rss (\d+)/m,
}
const V2: typeof V1 = {
  limit: 'memory.max',
  swap: 'memory.swap.max',
  peak: 'memory.peak',
  events: 'memory.events',
  anonymous: /^anon (\d+)/m,
}

type Parent = { readonly directory: string; readonly files: typeof V1 }

/** The cgroup nearest to this process's own that can have children with a memory limit. `membership`: the text of /proc/self/cgroup. */
export function findParentCgroup(mount: string, membership: string): Parent | null {
  const root = join(mount, 'memory')
  if (existsSync(join(root, V1.limit))) {
    // In a container, only the root cgroup is mounted.
    const own = join(root, /^\d+:memory:(.*)$/m.exec(membership)?.[1] ?? '')
    return { directory: existsSync(own) ? own : root, files: V1 }
  }
  // Under v2, only the root can both hold processes and enable a controller for its children.
  const own = join(mount, /^0::(.*)$/m.exec(membership)?.[1] ?? '')
  for (let directory = own; directory.startsWith(mount); directory = dirname(directory)) {
    const controllers = join(directory, 'cgroup.subtree_control')
    if (existsSync(controllers) && /\bmemory\b/.test(readFileSync(controllers, 'utf8')))
      return { directory, files: V2 }
  }
  return null
}

function findWritableParent(): Parent | null {
  if (process.getuid?.() !== 0 || !existsSync('/proc/self/cgroup')) return null
  const parent = findParentCgroup('/sys/fs/cgroup', readFileSync('/proc/self/cgroup', 'utf8'))
  try {
    if (parent !== null) accessSync(parent.directory, constants.W_OK)
    return parent
  } catch {
    // An unprivileged container mounts the hierarchy read-only.
    return null
  }
}

const PARENT = findWritableParent()
export const CAN_LIMIT_MEMORY: boolean = PARENT !== null

export type MemoryCgroup = {
  /** Prefix of a command line that runs the command in the cgroup, with the same process id. */
  readonly launcher: readonly string[]
  /** Includes the page cache. Under v2, needs Linux 5.19. */
  peakBytes(): number
  oomKills(): number
  /** The memory that the kernel cannot reclaim. */
  anonymousBytes(): number
  setLimit(bytes: number): void
  /** Call after the processes have exited. */
  remove(): void
}

let lastNumber = 0

export function createMemoryCgroup(limitBytes: number, parent: Parent | null = PARENT): MemoryCgroup {
  assert(parent !== null, 'a memory limit needs root and the cgroup memory controller')
  const { files } = parent
  const directory = join(parent.directory, `holdfast-${process.pid}-${++lastNumber}`)
  const read = (name: string): string => readFileSync(join(directory, name), 'utf8')
  const setLimit = (bytes: number): void => writeFileSync(join(directory, files.limit), String(bytes))
  mkdirSync(directory)
  setLimit(limitBytes)
  // The file is absent if the kernel has no swap accounting.
  if (existsSync(join(directory, files.swap))) writeFileSync(join(directory, files.swap), '0')
  return {
    launcher: ['sh', '-c', `echo $$ > ${directory}/cgroup.procs && exec "$@"`, 'sh'],
    peakBytes: () => Number(read(files.peak)),
    oomKills: () => Number(/^oom_kill (\d+)/m.exec(read(files.events))?.[1]),
    anonymousBytes: () => Number(files.anonymous.exec(read('memory.stat'))?.[1]),
    setLimit,
    remove: () => rmdirSync(directory),
  }
}
