/** Fetches `/status` from a node. */

import { type StorageError, storageError, toStorageError } from '../../base/errors.ts'
import type { Address } from '../../env/network.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import type { NodeStatus } from '../../server/monitoring/node-status.ts'
import { TARGET_HINT } from '../ask-node.ts'

const ANSWER_TIMEOUT_MS = 5_000
const ANSWER_BYTES_MAX = 64 * 1_048_576

/** `who` is for messages. */
export type StatusTarget = { readonly address: Address; readonly who: string }

/** `clockMs`: the node's clock, in milliseconds since 1970, to the second. */
export async function askStatus(
  { address, who }: StatusTarget,
  timeoutMs = ANSWER_TIMEOUT_MS,
): Promise<{ readonly status: NodeStatus; readonly clockMs: number }> {
  const url = `http://${showAddress(address)}/status`
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(url, { signal, redirect: 'error' }).catch((cause: unknown) => {
    throw noAnswer(who, url, cause)
  })
  const text = await response.text()
  if (!response.ok) throw refused(who, response.status, text)
  const value: unknown = text.length > ANSWER_BYTES_MAX ? null : parseJson(text)
  if (!isNodeStatus(value)) {
    throw storageError('peerProtocol', {
      message: `the server at ${url} is not a Holdfast node`,
      hint: 'Check the address; it must be the HTTP port of a node.',
    })
  }
  return { status: value, clockMs: Date.parse(response.headers.get('date') ?? '') }
}

function noAnswer(who: string, url: string, cause: unknown): StorageError {
  const error = toStorageError(cause)
  return storageError(error.name === 'internalError' ? 'connectionFailed' : error.name, {
    message: `${who} is not responding at ${url}${reasonOf(cause)}`,
    cause,
    healsByItself: false,
    hint: TARGET_HINT,
  })
}

/** `fetch` only says that it failed; why is in the cause: no such name, refused, no route. */
function reasonOf(error: unknown): string {
  const cause = error instanceof Error ? error.cause : null
  return cause instanceof Error && cause.message !== '' ? ` (${cause.message})` : ''
}

function refused(who: string, status: number, text: string): StorageError {
  const problem = parseJson(text) as { detail?: unknown } | null
  const detail = typeof problem?.detail === 'string' ? problem.detail : 'no reason given'
  return storageError(status === 503 ? 'replicaRecovering' : 'peerProtocol', {
    message: `${who} returned HTTP ${status}: ${detail}`,
    hint:
      status === 503
        ? 'The node is starting; retry shortly.'
        : 'Check the address and the version of the node.',
  })
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}

function isNodeStatus(value: unknown): value is NodeStatus {
  if (typeof value !== 'object' || value === null) return false
  const { nodeId, nodes, groups, storage } = value as Record<string, unknown>
  return (
    typeof nodeId === 'string' && Array.isArray(nodes) && Array.isArray(groups) && typeof storage === 'object'
  )
}
