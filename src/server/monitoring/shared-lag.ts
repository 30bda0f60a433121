/**
 * Keeps a lagging node ready while the whole cluster lags.
 *
 * A node normally fails its readiness check when its replicas fall behind, so that a load balancer sends clients to the other
 * nodes. If all nodes lag, as on hosts that lack CPU time, the load balancer would drop them all and turn a slow cluster into an
 * outage. A lagging node therefore polls its peers, and becomes unready only if one of them is serving and has caught up.
 *
 * Failure model: a node that no peer answers becomes unready, because its own network may be the cause of its lag.
 */

import type { ReplicaId } from '../../base/ids.ts'
import type { LocalNode } from '../control/local-node.ts'
import { type ReportOutcome, requestReport } from './dashboard/node-reports.ts'

const ASK_MS = 500
/** Long enough for a starved peer to miss two requests. */
const SILENCE_MS_MAX = 5_000

type LaggingNode = Pick<LocalNode, 'world' | 'self' | 'cluster' | 'transport'>

/** One uninterrupted period in which lag is the node's only reason to be unready. */
type Period = {
  nextAskMs: number
  /** The node stays ready until this time. Each round of answers without a ready peer extends it. */
  sharedUntilMs: number
}

export class SharedLag {
  readonly #node: LaggingNode
  #wasReady = false
  #period: Period | null = null

  constructor(node: LaggingNode) {
    this.#node = node
  }

  /** Returns whether the node stays ready despite its lag. `lagging` means that lag is the only reason to be unready. */
  update(state: 'ready' | 'lagging' | 'unready'): boolean {
    if (state !== 'lagging') {
      this.#wasReady = state === 'ready'
      this.#period = null
      return false
    }
    const nowMs = this.#node.world.clock.monotonicMs()
    // The node keeps its previous state until the peers answer, so that readiness does not flap.
    this.#period ??= { nextAskMs: nowMs, sharedUntilMs: this.#wasReady ? nowMs + SILENCE_MS_MAX : nowMs }
    if (nowMs >= this.#period.nextAskMs) void this.#askPeers(this.#period)
    return nowMs < this.#period.sharedUntilMs
  }

  async #askPeers(period: Period): Promise<void> {
    const { cluster, self, transport, world } = this.#node
    period.nextAskMs = Number.POSITIVE_INFINITY
    const ask = async (peer: ReplicaId): Promise<ReportOutcome> => {
      const outcome = await requestReport(transport, world.clock, peer)
      // One ready peer decides, without waiting for the timeout of another.
      if (isReady(outcome)) period.sharedUntilMs = Number.NEGATIVE_INFINITY
      return outcome
    }
    const outcomes = await Promise.all(cluster.members.filter((member) => member !== self).map(ask))
    const nowMs = world.clock.monotonicMs()
    period.nextAskMs = nowMs + ASK_MS
    const isAnswered = outcomes.some((outcome) => typeof outcome !== 'string')
    if (isAnswered && !outcomes.some(isReady)) period.sharedUntilMs = nowMs + SILENCE_MS_MAX
  }
}

/** A node of a release that does not report its readiness counts as ready. */
function isReady(outcome: ReportOutcome): boolean {
  if (typeof outcome === 'string') return outcome === 'unsupported'
  const { nodeId, nodes, unreadyReplicas } = outcome.status
  const isServing = nodes.some(({ id, state }) => id === nodeId && state === 'serving')
  return isServing && unreadyReplicas.every(({ isIncoming }) => isIncoming)
}
