/** Counts the bytes that the simulated network delivers to each node from a given moment on, whatever they carry. */
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'

export class TrafficMeter {
  readonly #cluster: SimCluster
  /** The links' counters at the start, by sender and receiver. */
  readonly #before: ReadonlyMap<string, number>

  constructor(cluster: SimCluster) {
    const { nodes, network } = cluster
    this.#cluster = cluster
    this.#before = new Map(
      nodes.flatMap(({ host: from }) =>
        nodes.map(({ host: to }) => [`${from}>${to}`, network.deliveredBytes(from, to)] as const),
      ),
    )
  }

  /** The bytes that `receiver` has received from all other nodes. */
  receivedBy(receiver: SimNode): number {
    return this.#cluster.nodes.reduce((sum, sender) => sum + this.#between(sender, receiver), 0)
  }

  /** The node that has sent `receiver` the most, which need not be the leader. */
  mainSenderTo(receiver: SimNode): SimNode {
    return this.#cluster.nodes.reduce((most, sender) =>
      this.#between(sender, receiver) > this.#between(most, receiver) ? sender : most,
    )
  }

  #between({ host: from }: SimNode, { host: to }: SimNode): number {
    return this.#cluster.network.deliveredBytes(from, to) - (this.#before.get(`${from}>${to}`) ?? 0)
  }
}
