/**
 * Calls between the Redis gateways of a cluster, for pub/sub, blocking commands, key reservations and client tracking. A request is the array
 * `[method, arguments…]` and a response is any reply, both in the encoding of state/keys/reply-codec.ts.
 *
 * Failure model: a call is made once. An unreachable peer gives no response.
 */

import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { decodeReply, encodeReply } from '../../../state/keys/reply-codec.ts'

const TIMEOUT_MS = 1_000

/** Part of the wire format. */
type Method =
  | 'publish'
  | 'relay'
  | 'relayed'
  | 'names'
  | 'counts'
  | 'subscribers'
  | 'flags'
  | 'listen'
  | 'events'
  | 'enqueue'
  | 'leave'
  | 'wake'
  | 'changes'
  | 'reserve'
type Handler = (args: readonly Reply[], from: ReplicaId) => Reply | Promise<Reply>

export type GatewayPeersOptions = {
  readonly clock: Clock
  readonly transport: Pick<
    Transport,
    'handle' | 'request' | 'isConnected' | 'isResponsive' | 'sinceKeepaliveMs'
  >
  /** Null until the node is a member. */
  readonly self: () => ReplicaId | null
  readonly members: () => readonly ReplicaId[]
}

export class GatewayPeers {
  readonly #options: GatewayPeersOptions
  readonly #handlers = new Map<Reply, Handler>()

  constructor(options: GatewayPeersOptions) {
    this.#options = options
    options.transport.handle(RequestKind.gateway, (from, body, respond) => {
      const [method = null, ...args] = asList(decodeReply(body))
      const handler = this.#handlers.get(method)
      if (from === null || handler === undefined) respond(null)
      else {
        const reply = handler(args, from)
        const send = (ready: Reply): void => respond((writer) => encodeReply(ready, writer))
        if (reply instanceof Promise) void reply.then(send)
        else send(reply)
      }
    })
  }

  handle(method: Method, handler: Handler): void {
    this.#handlers.set(method, handler)
  }

  isReachable(node: ReplicaId): boolean {
    return node === this.#options.self() || this.#options.transport.isConnected(node)
  }

  /** Whether the peer is connected and answers pings. */
  isResponsive(peer: ReplicaId): boolean {
    return this.#options.transport.isResponsive(peer)
  }

  /** The time since the peer last sent a keepalive, as it does while its event loop is stalled. */
  sinceKeepaliveMs(peer: ReplicaId): number {
    return this.#options.transport.sinceKeepaliveMs(peer)
  }

  /** The other members, connected or not. */
  members(): readonly ReplicaId[] {
    return this.#options.members().filter((member) => member !== this.#options.self())
  }

  /** The other members that are connected. */
  others(): readonly ReplicaId[] {
    return this.#options.members().filter((member) => this.#options.transport.isConnected(member))
  }

  /** Resolves with undefined if there is no response. `to` may be this node. */
  call(to: ReplicaId, method: Method, args: readonly Reply[]): Promise<Reply | undefined> {
    if (to === this.#options.self()) return Promise.resolve(this.#handlers.get(method)?.(args, to))
    return timedRequest(this.#options, to, {
      kind: RequestKind.gateway,
      write: (writer) => encodeReply([method, ...args], writer),
      read: (body) => (body === null ? undefined : decodeReply(body)),
      timeoutMs: TIMEOUT_MS,
      timeoutResult: undefined,
    })
  }

  /** The array responses of the other members. */
  async callOthers(method: Method, args: readonly Reply[]): Promise<readonly (readonly Reply[])[]> {
    const responses = await Promise.all(this.others().map((peer) => this.call(peer, method, args)))
    return responses.filter((response): response is readonly Reply[] => Array.isArray(response))
  }
}

export function asList(value: Reply | undefined): readonly Reply[] {
  if (!Array.isArray(value)) throw new MalformedBytes('expected an array in a gateway request')
  return value
}

export function asText(value: Reply | undefined): ByteString {
  if (typeof value !== 'string') throw new MalformedBytes('expected a string in a gateway request')
  return value
}

export function asNumber(value: Reply | undefined): number {
  if (typeof value !== 'number') throw new MalformedBytes('expected an integer in a gateway request')
  return value
}
