/** A process of an application that dies at a chosen write of its migration. */
import type { Database } from '../../../src/api/api.ts'
import { HoldfastError } from '../../../src/api/holdfast-error.ts'
import { type NodeOperations, OPERATIONS } from '../../../src/api/operations/table.ts'
import { createPolicy } from '../../../src/library/handle-policy.ts'
import { createDatabase } from '../../../src/library/handles.ts'
import { CLOSED, type NodeTransport } from '../../../src/library/transport.ts'

/**
 * Returns a handle on `node` that loses the reply to its last write, and sends nothing after it. Its successor takes its lock
 * at once. `sent` receives the name of each operation that it sends.
 */
export function startProcess(
  node: Pick<NodeTransport, 'call' | 'env'>,
  sent: string[],
  writes: number = Number.POSITIVE_INFINITY,
  diesBefore?: keyof NodeOperations,
): Database {
  let left = writes
  const call = async (operation: 'list', ...args: []): Promise<unknown> => {
    if (operation === diesBefore) left = 0
    if (left === 0) throw new HoldfastError(CLOSED)
    sent.push(operation)
    const isLast = OPERATIONS[operation].retry !== 'read' && --left === 0
    const result = await node.call(operation, ...args)
    if (isLast) throw new HoldfastError(CLOSED)
    return result
  }
  const transport = { env: node.env, call } as unknown as NodeTransport
  const endpoints = { redis: null, milvus: null, http: null }
  return createDatabase(transport, endpoints, createPolicy({ onLog: () => {} }), node.env.uniqueId())
}

export function countWrites(sent: readonly string[]): number {
  return sent.filter((one) => OPERATIONS[one as keyof typeof OPERATIONS].retry !== 'read').length
}
