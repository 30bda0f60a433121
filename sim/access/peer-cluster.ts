/** A simulated cluster with a password, and the processes without it that try to reach its peer ports. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Connection, Network } from '../../src/env/network.ts'
import { FrameSplitter, FrameType } from '../../src/replica/transport/frame.ts'
import { CLUSTER_KEY_FILE } from '../../src/server/control/access/cluster-key-file.ts'
import type { NodeOptions } from '../../src/server/node/node-options.ts'
import type { ClusterKey } from '../../src/state/machines/cluster-key-machine.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { connectScenarioClient, type PlainReply } from '../cluster/scenario-client.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'

export const PASSWORD = 'first-secret'
const STEP_MS_MAX = 60_000
const HANDSHAKE_FRAMES: readonly number[] = [FrameType.hello, FrameType.handshake]

export class PeerCluster {
  readonly cluster: SimCluster
  readonly scenario: Scenario
  readonly members: readonly [SimNode, SimNode, SimNode]
  /** A host that has not been started. */
  readonly spare: SimNode
  #strangers = 0

  static async start(seed: number | string, node: Partial<NodeOptions> = {}): Promise<PeerCluster> {
    const cluster = createSimCluster({ seed, nodes: 4, node: { password: PASSWORD, ...node } })
    const scenario = await startScenarioOn({ ...cluster, nodes: cluster.nodes.slice(0, 3) })
    return new PeerCluster(cluster, scenario)
  }

  private constructor(cluster: SimCluster, scenario: Scenario) {
    const [n1, n2, n3, spare] = cluster.nodes
    assert(n1 && n2 && n3 && spare)
    this.cluster = cluster
    this.scenario = scenario
    this.members = [n1, n2, n3]
    this.spare = spare
  }

  /** Logs in with the node's current password, and sends one command. */
  async call(node: SimNode, line: string): Promise<PlainReply> {
    const { password = PASSWORD } = node.changes
    const { call } = await connectScenarioClient(this.scenario, node)
    return call(...(password === null ? [] : [`AUTH ${password}`]), line)
  }

  /** The cluster key in the node's file. */
  keyOf({ disk }: SimNode): string | undefined {
    if (!disk.paths().includes(CLUSTER_KEY_FILE)) return undefined
    return (JSON.parse(disk.bytes(CLUSTER_KEY_FILE).toString()) as ClusterKey).key
  }

  /** Stops the node, and puts another key into its file. */
  replaceKey(node: SimNode, key: string): void {
    node.crash('reset', true)
    const stored = JSON.parse(node.disk.bytes(CLUSTER_KEY_FILE).toString()) as ClusterKey
    node.disk.putFile(CLUSTER_KEY_FILE, Buffer.from(JSON.stringify({ ...stored, key })))
  }

  /** Resolves when the node serves, or else with the error of its start. */
  async restart(node: SimNode, changes: Partial<NodeOptions> = {}): Promise<Error | null> {
    if (node.isUp) node.crash('reset', true)
    node.changes = { ...node.changes, ...changes }
    node.start()
    await this.until(`${node.host} starts`, () => node.running !== null || node.startFailure !== null)
    return node.startFailure
  }

  /** Waits until the nodes are connected to each other, and each is a voter of every group that it lists. */
  untilConnected(nodes: readonly SimNode[] = this.members): Promise<void> {
    return this.until('the nodes are connected', () =>
      nodes.every(({ running }) => {
        const status = running?.status()
        const isReached = ({ host }: SimNode): boolean =>
          status?.nodes.some(({ id, state }) => id === host && state !== 'unreachable') === true
        const hasLeaders = status?.groups.every(({ leader }) => leader !== null) === true
        return nodes.every(isReached) && hasLeaders && status?.unreadyReplicas?.length === 0
      }),
    )
  }

  until(what: string, isTrue: () => boolean): Promise<void> {
    return this.cluster.runUntil(what, isTrue, STEP_MS_MAX)
  }

  /** The spare host tries to join through `target` with this password. Returns the error of its start. */
  async tryToJoin(target: SimNode, password: string | null): Promise<Error | null> {
    if (this.spare.isUp) this.spare.crash('reset', true)
    this.spare.wipe([target.peerAddress])
    return this.restart(this.spare, { password, holdClusterVersion: null })
  }

  /** The network of a process that is no node. */
  attachStranger(host = `stranger-${++this.#strangers}`): Network {
    return this.cluster.network.attach(host, createSimClock(this.cluster.scheduler))
  }

  /** Sends the frames to the node's peer port. Returns the types of the frames with which it answers, apart from the handshake. */
  async sendAsStranger(target: SimNode, frames: readonly Uint8Array[]): Promise<readonly number[]> {
    const connection = this.attachStranger().connect(target.peerAddress, { timeoutMs: 1_000 })
    const received = receiveFrames(connection)
    for (const frame of frames) {
      connection.write(frame)
      await this.cluster.run(5)
    }
    await this.cluster.run(200)
    connection.destroy()
    return received
  }

  /** The frames that `from` sent on its recent connections to `to`, each list starting with the hello. */
  recordings(from: SimNode, to: SimNode): readonly (readonly Uint8Array[])[] {
    const own = from.frames.recordings.filter(({ host, frames }) => host === to.host && frames.length > 0)
    return own.map(({ frames }) => frames.slice(0, 40))
  }
}

/** Returns a list that collects the types of the frames that arrive, apart from the handshake. */
export function receiveFrames(connection: Connection): number[] {
  const types: number[] = []
  const splitter = new FrameSplitter()
  connection.handle({
    onData: (chunk) => {
      splitter.feed(chunk, ({ type, body }) => {
        const isOpening = type === FrameType.request && body.peekVarint() === 0
        if (!HANDSHAKE_FRAMES.includes(type) && !isOpening) types.push(type)
      })
    },
    onClose: () => {},
  })
  return types
}
