/**
 * Decides whether this node may bootstrap the cluster that a shared member list describes
 * (docs/internals/design/bootstrap.md).
 *
 * Failure model: a member that does not answer may hold data, so only a unanimous answer permits a bootstrap.
 */

import { utf8ToBytes } from '../../../base/bytes.ts'
import type { Address } from '../../../env/network.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { type JoinWorld, requestWithTimeout } from '../../control/join-request.ts'
import { addressText } from './process-exchange.ts'

/** The response to a `discover` request. Only a node without data sends one. */
type Answer = { readonly directoryId: string; readonly members: string }

export class MemberList {
  readonly #world: JoinWorld
  readonly #directoryId: string
  /** Sorted, so that the order in a config file does not matter. The first member bootstraps. */
  readonly #members: readonly Address[]
  readonly #text: string
  #isEmpty: boolean

  constructor(world: JoinWorld, members: readonly Address[], directoryId: string, isEmpty: boolean) {
    this.#world = world
    this.#directoryId = directoryId
    this.#members = members.toSorted((left, right) => (addressText(left) < addressText(right) ? -1 : 1))
    this.#text = utf8ToBytes(this.#members.map(addressText).join(','))
    this.#isEmpty = isEmpty
    world.transport.handle(RequestKind.discover, (_from, _body, respond) => {
      if (!this.#isEmpty) return respond(null)
      respond((writer) => {
        writer.byteString(directoryId)
        writer.byteString(this.#text)
      })
    })
  }

  /** Call before this node stores any data of a cluster. */
  close(): void {
    this.#isEmpty = false
  }

  /** Why this node must not bootstrap now; null if it may. */
  async findBlocker(): Promise<string | null> {
    const answers = await Promise.all(this.#members.map((address) => discover(this.#world, address)))
    const [peer] = this.#world.transport.foreignPeers
    if (peer !== undefined)
      return `node ${peer.nodeId} at ${addressText(peer.address)} belongs to cluster ${peer.clusterId}; waiting for a listed member with a quorum to admit this node`
    const silent = this.#members.filter((_, at) => answers[at] === null)
    if (silent.length > 0)
      return `waiting for ${silent.map(addressText).join(', ')}: a new cluster is bootstrapped only when every listed member runs with an empty data directory`
    const at = answers.findIndex((answer) => answer?.members !== this.#text)
    if (at !== -1)
      return `member lists differ: ${addressText(this.#members[at] as Address)} has ${answers[at]?.members}, this node has ${this.#text}`
    if (answers[0]?.directoryId === this.#directoryId) return null
    return `waiting for ${addressText(this.#members[0] as Address)} to bootstrap the cluster`
  }
}

function discover(world: JoinWorld, address: Address): Promise<Answer | null> {
  return requestWithTimeout(world, address, {
    kind: RequestKind.discover,
    write: () => {},
    read: (body) => ({ directoryId: body.byteString(), members: body.byteString() }),
  })
}
