/** The line that announces that a node is serving, and on which addresses. Scripts may wait for `is serving`. */
import type { Endpoints } from '../../runtime/endpoints-file.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'

export function readyLine(endpoints: Endpoints, directory: string): string {
  const { nodeId, pid, redis, milvus, http, peer, eraft, tls } = endpoints
  const [redisScheme, httpScheme] = tls === undefined ? ['redis', 'http'] : ['rediss', 'https']
  const places = [
    `${redisScheme}://${showAddress(redis)}`,
    ...(milvus === null ? [] : [`milvus ${httpScheme}://${showAddress(milvus)}`]),
    ...(eraft === undefined ? [] : [`eraft ${showAddress(eraft)}`]),
    `${httpScheme}://${showAddress(http)}`,
    `peers ${showAddress(peer)}`,
  ]
  return `holdfast ${nodeId} is serving: ${places.join(', ')} (data ${directory}, pid ${pid})\n`
}
