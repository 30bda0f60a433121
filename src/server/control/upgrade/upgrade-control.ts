/** Carries out HOLDFAST.UPGRADE: sends the operator's request to every member, and reports what each answered. */

import { redisErrorLine } from '../../../base/errors/error-edges.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { CLUSTER_VERSION_MIN } from '../../../base/format-versions.ts'
import type { UpgradeAction } from '../../../redis/server-facts.ts'
import { type ErrorReply, error, type Reply } from '../../../state/keys/reply.ts'
import type { ControlRouter } from '../../routing/routers.ts'
import { askCluster } from '../placement-control.ts'
import type { UpgradeService } from './upgrade-service.ts'
import type { ClusterVersions } from './upgrade-status.ts'
import { REPORT } from './version-exchange.ts'

export async function controlUpgrade(
  upgrade: UpgradeService,
  router: ControlRouter | null,
  action: UpgradeAction,
): Promise<Reply> {
  const read = await askCluster(router, { kind: 'read' }, false)
  if (read.kind === 'error') return read
  if (read.kind !== 'catalog') return error('ERR the cluster is not bootstrapped yet')
  const version = upgrade.clusterVersion
  if (action === 'hold' && version < CLUSTER_VERSION_MIN)
    return failure(
      `the cluster is at version ${version}, at which this release does not serve`,
      'To stay at that version, stop all nodes and start them on their earlier release.',
    )
  const request = action === 'status' ? REPORT : { action, version }
  const reports = await upgrade.broadcast(read.catalog.nodes, request)
  const failed = reports.filter(({ hasFailed }) => hasFailed).map(({ nodeId }) => nodeId)
  if (failed.length > 0) {
    const message = `the ${action} could not be stored on ${failed.join(', ')}`
    return failure(message, 'Check the log and the disk there, then repeat the command.')
  }
  if (action === 'hold') {
    // Send a barrier through the log, so that a version entry proposed before the hold is applied first.
    const barrier = await askCluster(router, { kind: 'read' }, true)
    if (barrier.kind === 'error') return barrier
    if (upgrade.clusterVersion > version) {
      const message = `the cluster version rose to ${upgrade.clusterVersion} before the hold took effect`
      return failure(message, 'Do not roll nodes back. The hold applies to later versions.')
    }
  }
  const members = reports.map(({ nodeId, supported, hold }) => ({ nodeId, supported, hold }))
  return JSON.stringify({ clusterVersion: upgrade.clusterVersion, members } satisfies ClusterVersions)
}

function failure(message: string, hint: string): ErrorReply {
  return error(redisErrorLine(storageError('requestRefused', { message, hint })))
}
