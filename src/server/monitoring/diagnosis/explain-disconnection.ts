/** Explains why one running node has no connection to another. Pure. */
import { Denial } from '../../../replica/transport/peer-handshake.ts'
import type { NodeStatus, NodeSummary } from '../node-status.ts'
import type { Finding } from './finding.ts'

export function explainDisconnection(status: NodeStatus, other: NodeStatus): Finding {
  const [from, to] = [status.nodeId, other.nodeId]
  const seen = entryOf(status, to)
  const dialled = addressOf(seen?.link ?? seen)
  const advertised = addressOf(entryOf(other, to) ?? seen)
  const finding = (what: string, action: string): Finding => ({
    severity: 'critical',
    about: `node ${from}`,
    what: `not connected to ${to}, ${what}`,
    action,
  })
  if (dialled !== advertised)
    return finding(
      `which has moved from ${dialled} to ${advertised}`,
      'List the current peer addresses in members on every node, and restart the nodes whose list changed.',
    )
  const rejection = seen?.link?.rejection ?? null
  if (rejection !== null) return finding(`whose handshake it rejects (${rejection})`, remedy(rejection, to))
  const rejected = entryOf(other, from)?.link?.rejection ?? null
  if (rejected !== null && isStale(rejected))
    return finding(`which rejects its handshake (${rejected})`, remedy(rejected, from))
  return finding(
    'although both are running',
    `Nothing completes a handshake at ${dialled}. Check for a network partition or a firewall between ${from} and that address, and that both nodes have the same peer TLS settings.`,
  )
}

function remedy(rejection: string, nodeId: string): string {
  if (rejection === Denial.password)
    return 'One of the two nodes lacks the cluster key. Restart it with the password of any other running member.'
  return isStale(rejection)
    ? `Node ${nodeId} rebuilds itself once the other nodes have a quorum. Otherwise stop it, move its data directory aside and start it again.`
    : `Check that ${nodeId} advertises an address that leads to it, and that it runs a compatible release.`
}

function isStale(rejection: string): boolean {
  return rejection.includes('stale incarnation')
}

function entryOf({ nodes }: NodeStatus, nodeId: string): NodeSummary | undefined {
  return nodes.find(({ id }) => id === nodeId)
}

function addressOf(entry: Pick<NodeSummary, 'address'> | undefined): string {
  return entry === undefined ? 'an unknown address' : `${entry.address.host}:${entry.address.port}`
}
