/**
 * The library sends every call in one form, which the nodes of the previous release and of this one accept. An older node could
 * misread such a call, so `connect()` checks the cluster's version before it sends any.
 */
import {
  type Hello,
  OLDEST_CLUSTER_VERSION,
  OLDEST_NODE_RELEASE,
  type Outcome,
} from '../../api/wire/protocol.ts'
import { HOLDFAST_VERSION } from '../../base/version.ts'
import { controlCall } from './call-frames.ts'
import type { RemoteHost } from './remote-host.ts'

/** Sends `hello`. The outcome is a rejection that names both releases if the node's cluster is too old. */
export async function greet(host: RemoteHost): Promise<Outcome> {
  const outcome = await host.call(controlCall('hello'), null)
  if (outcome[0] !== 'answered') return outcome
  // The oldest nodes report no version.
  const { clusterVersion = 0 } = outcome[1] as Partial<Hello>
  if (clusterVersion >= OLDEST_CLUSTER_VERSION) return outcome
  const release = await host.release()
  const runs = release === null ? 'an older release' : `release ${release}`
  const version = clusterVersion === 0 ? '' : ` at cluster version ${clusterVersion}`
  return [
    'rejected',
    {
      code: 'clusterVersionTooLow',
      message: `this library is release ${HOLDFAST_VERSION} and requires cluster version ${OLDEST_CLUSTER_VERSION}, but ${host.name} runs ${runs}${version}`,
      hint: `Upgrade every node to release ${OLDEST_NODE_RELEASE} or later and release any version hold, or use the library of the nodes' release.`,
    },
  ]
}
