/** The balancing lines of `holdfast status`. Pure. */
import type { BalanceStatus, UnreachableNode } from '../../server/balance/balance-status.ts'

export function renderBalancing(
  { state, detail, mode, unreachable }: BalanceStatus,
  showTime: (durationMs: number) => string,
): string {
  const name = mode === 'repair' ? 'balancing (repair only)' : 'balancing'
  const shown = mode === 'repair' && state === 'balanced' ? 'nothing to repair' : state
  const reason = state === 'paused' ? 'resume with holdfast cluster resume-balancing' : detail
  const nodes = unreachable.map(
    (node) => `  ${node.nodeId} unreachable for ${showTime(node.forMs)}: ${forecastText(node, showTime)}\n`,
  )
  return `${name}: ${shown}${reason === null ? '' : ` (${reason})`}\n${nodes.join('')}`
}

function forecastText(
  { nodeId, replicas, rebuildInMs }: UnreachableNode,
  showTime: (durationMs: number) => string,
): string {
  if (replicas === 0)
    return `holds no replicas; if it is gone for good, run holdfast cluster remove-node ${nodeId}`
  const held = replicas === 1 ? '1 replica' : `${replicas} replicas`
  if (rebuildInMs === null) return `${held} will not be rebuilt automatically`
  if (rebuildInMs === 0) return `${held} left to rebuild`
  return `${held} will be rebuilt in ${showTime(rebuildInMs)} if there is a spare node`
}
