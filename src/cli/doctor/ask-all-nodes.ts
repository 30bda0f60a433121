/** Collects the status of every node of a cluster, and probes its client and peer ports. */

import { connect } from 'node:net'
import { toStorageError } from '../../base/errors/errors.ts'
import { askStatus } from '../../cli-support/fetch-status.ts'
import type { TlsSettings } from '../../client/tls-socket.ts'
import { type Address, socketTarget, UNBOUND_PORT } from '../../env/network.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import type { Answer, Examined } from '../../server/monitoring/diagnosis/examine.ts'
import type { NodeSummary } from '../../server/monitoring/node-status.ts'

const CONNECT_TIMEOUT_MS = 2_000

export function askAllNodes(
  nodes: readonly NodeSummary[],
  tls: TlsSettings | undefined,
): Promise<readonly Examined[]> {
  return Promise.all(nodes.map((node) => askOne(node, tls)))
}

async function askOne(node: NodeSummary, tls: TlsSettings | undefined): Promise<Examined> {
  if (node.http === null)
    return { node, answer: null, silence: 'its HTTP address is unknown', closedPorts: [] }
  try {
    const answer = await ask(node.http, node.id, tls)
    const { nodeId, nodes } = answer.status
    if (nodeId !== node.id) {
      const silence = `node ${nodeId} answers at its last known address, ${showAddress(node.http)}`
      return { node, answer: null, silence, closedPorts: [] }
    }
    // Prefer the node's own entry, which has its current addresses even if the catalog has not yet recorded a change.
    const own = nodes.find(({ id }) => id === nodeId) ?? node
    const ports = [
      ['the Redis port', own.redis],
      ['the peer port', own.address],
    ] as const
    const closed = await Promise.all(
      ports.map(async ([name, address]) =>
        address === null || address.port === UNBOUND_PORT || (await isOpen(address))
          ? []
          : [`${name} (${showAddress(address)})`],
      ),
    )
    return { node, answer, silence: null, closedPorts: closed.flat() }
  } catch (error) {
    return { node, answer: null, silence: toStorageError(error).message, closedPorts: [] }
  }
}

async function ask(address: Address, id: string, tls: TlsSettings | undefined): Promise<Answer> {
  const beganMs = Date.now()
  const { status, clockMs } = await askStatus({ address, who: `node ${id}`, tls })
  return { status, clockMs, ownClockMs: (beganMs + Date.now()) / 2 }
}

function isOpen(address: Address): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ ...socketTarget(address), timeout: CONNECT_TIMEOUT_MS })
    const end = (result: boolean): void => {
      socket.destroy()
      resolve(result)
    }
    socket.once('connect', () => end(true))
    socket.once('timeout', () => end(false))
    socket.once('error', () => end(false))
  })
}
