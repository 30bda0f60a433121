/** Implements HOLDFAST.RECOVER on a node. */
import { utf8ToBytes } from '../../../base/bytes.ts'
import { redisErrorLine } from '../../../base/errors/error-edges.ts'
import { toStorageError } from '../../../base/errors/errors.ts'
import type { RecoveryControl } from '../../../redis/server-facts.ts'
import { error, OK, type Reply } from '../../../state/keys/reply.ts'
import type { RecoveryCoordinator } from './quorum-recovery-coordinator.ts'

export function recoveryControl(coordinator: RecoveryCoordinator): RecoveryControl {
  const json = (value: unknown): Reply => utf8ToBytes(JSON.stringify(value))
  const failure = (thrown: unknown): Reply => error(redisErrorLine(toStorageError(thrown)))
  return {
    plan: (request) => coordinator.describe(request).then(json, failure),
    start: (clusterId, request) => {
      try {
        coordinator.start(clusterId, request)
        return OK
      } catch (thrown) {
        return failure(thrown)
      }
    },
    status: () => json(coordinator.progress),
  }
}
