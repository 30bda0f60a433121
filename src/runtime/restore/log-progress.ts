/** Reports the progress of a restore that a node runs by itself. */
import type { Logger } from '../../env/logger.ts'
import type { RestoreProgress } from '../../server/backup/restore/restored-state.ts'

const PROGRESS_MS = 10_000

export function logProgress(logger: Logger): (progress: RestoreProgress) => void {
  let reportedMs = performance.now()
  return ({ phase, done, total }) => {
    if (performance.now() - reportedMs < PROGRESS_MS) return
    reportedMs = performance.now()
    if (phase === 'backup') logger.info('restoring a backup', { records: done, total })
    else if (phase === 'indexes') logger.info('copying index files', { percent: Math.floor(100 * done) })
    else logger.info('replaying the archive', { objects: done, total })
  }
}
