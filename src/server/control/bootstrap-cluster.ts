/** Proposes a cluster's first command, which records the bootstrap node and the initial groups. */

import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { ClusterCommand } from '../../state/cluster/cluster-machine.ts'
import type { ControlRouter } from '../routing/routers.ts'

/** Rough size of the first command in the log. */
const BOOTSTRAP_BYTES = 512
/** The delay between attempts, which fail at once while the WAL is failing. */
const BOOTSTRAP_PAUSE_MS = 100

export type BootstrapParts = {
  readonly clock: Clock
  readonly router: Pick<ControlRouter, 'submit'>
  readonly isStopping: () => boolean
  readonly onFailure: (error: StorageError) => void
}

/**
 * If `isFirst`, no other node knows this cluster yet, so a failure aborts startup. Otherwise the proposal is retried until
 * it succeeds.
 */
export function bootstrapCluster(parts: BootstrapParts, command: ClusterCommand, isFirst: boolean): void {
  const { clock, router, isStopping, onFailure } = parts
  if (isStopping()) return
  router.submit(
    { group: CONTROL_GROUP, isWrite: true, command, bytes: BOOTSTRAP_BYTES, lane: null },
    {
      // The reply is ignored: a refusal only means that the bootstrap command committed before a crash.
      reply: () => {},
      fail: (failure) => {
        if (isStopping()) return
        if (!isFirst) clock.setTimer(BOOTSTRAP_PAUSE_MS, () => bootstrapCluster(parts, command, false))
        else if (failure.kind === 'storage') onFailure(toStorageError(failure.error))
        else {
          const message = `cluster bootstrap failed: the first entry was not committed (${failure.kind})`
          onFailure(storageError('groupUnavailable', { message }))
        }
      },
    },
  )
}
