/**
 * The cores that the process can keep busy: the least of those that it may run on and of what each enclosing cgroup's CPU quota pays for.
 *
 * `os.availableParallelism()` alone is not enough: under cgroup v1, it reports all cores despite a quota of half a core.
 */
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { readOrEmpty } from './available-memory.ts'

const MOUNT = '/sys/fs/cgroup'

/** The result may be a fraction. `read` returns an empty text for a file that cannot be read. */
export function availableCores(
  read: (path: string) => string = readOrEmpty,
  cores: number = availableParallelism(),
): number {
  const membership = read('/proc/self/cgroup')
  const v1Path = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(membership)?.[1]
  const root = v1Path === undefined ? MOUNT : join(MOUNT, 'cpu')
  const names = (v1Path ?? /^0::(.*)$/m.exec(membership)?.[1] ?? '').split('/').filter((name) => name !== '')
  let least = cores
  // Check every level of the cgroup path, because inside a container only the root may exist.
  for (let depth = 0; depth <= names.length; depth++) {
    const file = (name: string): string => read(join(root, ...names.slice(0, depth), name))
    const [quotaUs, periodUs] =
      v1Path === undefined
        ? file('cpu.max').split(' ')
        : [file('cpu.cfs_quota_us'), file('cpu.cfs_period_us')]
    // A cgroup without a quota has "max" or -1.
    const paid = Number(quotaUs) / Number(periodUs)
    if (paid > 0) least = Math.min(least, paid)
  }
  return least
}
