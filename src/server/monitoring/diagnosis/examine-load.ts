/** Reports a saturated node with its costliest query. `/status` needs no login and names no table, so the queries come separately. */
import { showText } from '../../../base/display/show-bytes.ts'
import type { QueryTotals } from '../../../dashboard/state.ts'
import { SATURATION } from '../alerts/alert-rules.ts'
import type { NodeStatus } from '../node-status.ts'
import type { Finding } from './finding.ts'

export function isSaturated({ clients, alerts }: NodeStatus): boolean {
  const isAlerted = alerts.some(({ name }) => name === SATURATION.alert)
  return isAlerted || clients.slowCallsPerMinute > SATURATION.slowCalls
}

/** `queries` has the costliest first. */
export function examineLoad(
  statuses: readonly NodeStatus[],
  queries: readonly QueryTotals[],
): readonly Finding[] {
  return statuses.filter(isSaturated).map(({ nodeId, clients }) => ({
    severity: 'warning',
    about: `node ${nodeId}`,
    what: `saturated: ${clients.slowCallsPerMinute} row calls were slow or timed out in the last minute`,
    action: saturationAdvice(queries.find(({ node }) => node === nodeId)),
  }))
}

export function saturationAdvice(costliest: QueryTotals | undefined): string {
  if (costliest === undefined) return SATURATION.action
  const { operation, database, table, shape, calls, totalMs, abandoned, user, client, index } = costliest
  const query = `${operation} ${database}.${table} ${shape}`.trimEnd()
  const cost = `${calls} calls, ${abandoned} abandoned, ${(totalMs / 1_000).toFixed(1)} s in total`
  const caller = client === '' ? '' : `; the slowest came from ${client} as user ${user}`
  const remedy = index.length === 0 ? SATURATION.action : `Create an index on (${index.join(', ')}).`
  return showText(`The costliest query is \`${query}\` (${cost}${caller}). ${remedy}`)
}
