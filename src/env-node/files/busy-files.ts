/**
 * Waits out the file errors that are transient on Windows. While another handle is open, such as that of a concurrent reader or
 * a virus scanner, Windows refuses to replace the file or to rename its directory. It also reports a file whose deletion is
 * pending as inaccessible instead of missing.
 *
 * Failure model: a missing permission has the same error code, so it is reported only after the last attempt.
 */
import * as fs from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'

const BUSY: readonly unknown[] = ['EPERM', 'EBUSY']
const ATTEMPTS_MAX = 100
const RETRY_MS = 20
const FILE_CALL_POLLS_MAX = 2_000

/** `act` must be safe to repeat after a failure. On other platforms it runs once. */
export async function retryWhileBusy<Result>(act: () => Promise<Result>): Promise<Result> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await act()
    } catch (error) {
      const isBusy = process.platform === 'win32' && BUSY.includes((error as NodeJS.ErrnoException).code)
      if (!isBusy || attempts === ATTEMPTS_MAX) throw error
    }
    await delay(RETRY_MS)
  }
}

/** Use it instead of the `rename` of `node:fs`. */
export function rename(from: string, to: string): Promise<void> {
  return retryWhileBusy(() => fs.rename(from, to))
}

/**
 * Removes a directory and its files. Windows can keep a deleted hard link until the file's last handle is closed. The directory then
 * stays without an error, so the caller must remove it again later.
 */
export async function removeLinkFolder(folder: string): Promise<void> {
  try {
    await fs.rm(folder, { recursive: true, force: true })
  } catch (error) {
    if (process.platform !== 'win32' || (error as NodeJS.ErrnoException).code !== 'ENOTEMPTY') throw error
  }
}

/**
 * Waits until this thread has no asynchronous file call in flight. If a worker exits during an `open`, Node.js leaks the
 * descriptor, and Windows then cannot remove or rename the file's directory. The wait is bounded, because a disk can hang.
 */
export async function waitForFileCalls(): Promise<void> {
  for (let polls = 0; polls < FILE_CALL_POLLS_MAX; polls++) {
    if (!process.getActiveResourcesInfo().some((name) => /^(FSReq|CloseReq)/.test(name))) return
    await delay(1)
  }
}
