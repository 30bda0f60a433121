/** A call runs the module of its group's leader, so the result of a call is predictable only if all nodes have the same module. */

import type { NodeStatus } from '../node-status.ts'
import type { Finding } from './finding.ts'

export function examineProcedures(statuses: readonly NodeStatus[]): readonly Finding[] {
  const unloaded = statuses.filter(({ procedures }) => procedures?.hash === null)
  const found = unloaded.map(
    ({ nodeId }): Finding => ({
      severity: 'critical',
      about: `node ${nodeId}`,
      what: 'its procedure module is not loaded, so procedure calls fail',
      action: "Look for 'procedure' in the node's log, correct the module, and restart the node.",
    }),
  )
  const byHash = Map.groupBy(
    statuses.filter((status) => !unloaded.includes(status)),
    ({ procedures }) => procedures?.hash ?? 'none',
  )
  if (byHash.size < 2) return found
  const sides = Array.from(
    byHash,
    ([hash, own]) => `${hash} on ${own.map(({ nodeId }) => nodeId).join(', ')}`,
  )
  return [
    ...found,
    {
      severity: 'warning',
      about: 'cluster',
      what: `nodes have different procedure modules: ${sides.join('; ')}`,
      action: 'Restart each node with the same module in the option procedures, one node at a time.',
    },
  ]
}
