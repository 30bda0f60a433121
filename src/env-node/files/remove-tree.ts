/** Removes a directory that threads or processes may still be writing to, as they can be at exit. */
import fs from 'node:fs'

const ATTEMPTS_MAX = 10

/** Starts again if a file appears during the removal. */
export function removeTreeSync(directory: string): void {
  for (let attempts = 1; ; attempts++) {
    try {
      fs.rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
      return
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOTEMPTY' || attempts === ATTEMPTS_MAX) throw error
    }
  }
}
