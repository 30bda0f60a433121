/**
 * File locks that belong to a descriptor: OFD locks on Linux, `flock` on macOS, `LockFileEx` on Windows. A POSIX lock belongs to the
 * process, which loses it when any of its code closes the file, for example after copying it. The two kinds conflict with each other.
 */
import { nativeCall } from '../exit-gate.ts'
import { loadAddon } from '../load-addon.js'

type Addon = {
  tryLock(descriptor: number, offset: number, length: number, options: { readonly shared: boolean }): boolean
  unlock(descriptor: number, offset: number, length: number): void
}

type LockResult = 'locked' | 'busy' | 'unsupported'

const UNSUPPORTED: readonly unknown[] = ['EINVAL', 'ENOSYS', 'ENOTSUP']
/**
 * Locks on Windows are mandatory: a shared lock denies writes to its range, even to its holder. A range may lie beyond the end of
 * the file, so there the lock covers one byte that no file reaches. Elsewhere it covers the whole file.
 */
const [OFFSET, LENGTH] = process.platform === 'win32' ? [2 ** 52, 1] : [0, 0]

/** Does not wait. An exclusive lock needs a descriptor that is open for writing. */
export function tryLockFile(descriptor: number, mode: 'shared' | 'exclusive'): LockResult {
  try {
    return nativeCall(() => addon().tryLock(descriptor, OFFSET, LENGTH, { shared: mode === 'shared' }))
      ? 'locked'
      : 'busy'
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'EACCES' || code === 'EBUSY') return 'busy'
    if (UNSUPPORTED.includes(code)) return 'unsupported'
    throw error
  }
}

/** Closing alone leaves the lock to a child process that is between `fork` and `exec`. */
export function unlockFile(descriptor: number): void {
  nativeCall(() => addon().unlock(descriptor, OFFSET, LENGTH))
}

/** Loaded on demand, because commands that only contact a node also run on platforms without the addon. */
function addon(): Addon {
  return loadAddon('fs-native-extensions') as Addon
}
