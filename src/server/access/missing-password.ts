/** Detects a node that has users but lets clients connect without logging in, so that the users' permissions protect nothing. */
import type { Access } from '../../auth/access.ts'
import type { Metric } from '../monitoring/metrics-text.ts'
import type { NodeOptions } from '../node-options.ts'

export function isPasswordMissing(access: Access, options: Pick<NodeOptions, 'hasClientPorts'>): boolean {
  return options.hasClientPorts !== false && access.anonymous !== null && access.state.users.length > 0
}

export function missingPasswordMetric(isMissing: boolean): Metric {
  return {
    name: 'holdfast_password_missing',
    kind: 'gauge',
    help: '1 if the node has users but no password, so that clients without credentials are administrators',
    samples: [{ labels: {}, value: Number(isMissing) }],
  }
}
