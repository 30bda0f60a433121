/**
 * Pub/sub across nodes. A published message goes to every member (broadcast.ts), in one batch per event loop
 * iteration, and is never stored.
 *
 * Failure model: at most once, in each publisher's order. A member that is unreachable misses the message.
 */
import { MalformedBytes } from '../../../../base/byte-reader.ts'
import type { ByteString } from '../../../../base/bytes.ts'
import type { RedisConfiguration } from '../../../../redis/redis-configuration.ts'
import {
  type Message,
  SUBSCRIPTION_KINDS,
  type SubscriptionKind,
  type Subscriptions,
} from '../../../../redis/subscriptions.ts'
import { matchesGlob } from '../../../../state/keys/keyspace/glob.ts'
import type { ErrorReply, Reply } from '../../../../state/keys/reply.ts'
import { asList, asText } from '../gateway-peers.ts'
import { Broadcast, type BroadcastOptions } from './broadcast.ts'

const BATCH_BYTES_MAX = 1024 * 1024

export type MessageBusOptions = BroadcastOptions & {
  readonly subscriptions: Subscriptions
  readonly configuration: RedisConfiguration
}

type Publication = { readonly message: Message; readonly onDone: (remoteReceivers: number) => void }

export class MessageBus {
  readonly #options: MessageBusOptions
  readonly #broadcast: Broadcast
  #batch: Publication[] = []
  #batchBytes = 0

  constructor(options: MessageBusOptions) {
    this.#options = options
    const { peers, subscriptions, configuration } = options
    this.#broadcast = new Broadcast(options, (message) => subscriptions.deliver(decodeMessage(message)))
    peers.handle('names', ([kind, glob]) => this.#localNames(asKind(kind), asText(glob)))
    peers.handle('counts', ([kind, names]) =>
      asList(names).map((name) => subscriptions.count(asKind(kind), asText(name))),
    )
    peers.handle('flags', ([flags]) =>
      configuration.set([['notify-keyspace-events', asText(flags)]]) === null ? 1 : 0,
    )
  }

  /** Responds with the number of receivers on all nodes, or with the reason why the message is withheld. */
  publish(message: Message, respond: (reply: number | ErrorReply) => void): void {
    const { clock, peers, subscriptions } = this.#options
    const refusal = subscriptions.refusalOf(message)
    if (refusal !== null) {
      respond(refusal)
      return
    }
    const local = subscriptions.deliver(message)
    if (this.#batch.length === 0) {
      if (peers.others().length === 0) {
        respond(local)
        return
      }
      clock.endOfTurn(() => this.#send())
    }
    this.#batch.push({ message, onDone: (remote) => respond(local + remote) })
    this.#batchBytes += message.channel.length + message.payload.length
    if (this.#batchBytes > BATCH_BYTES_MAX) this.#send()
  }

  async names(kind: SubscriptionKind, glob: ByteString): Promise<readonly ByteString[]> {
    const local = this.#localNames(kind, glob)
    const remote = await this.#options.peers.callOthers('names', [kind, glob])
    return [...new Set([...local, ...remote.flat().map(asText)])]
  }

  async counts(kind: SubscriptionKind, names: readonly ByteString[]): Promise<readonly number[]> {
    const local = names.map((name) => this.#options.subscriptions.count(kind, name))
    const remote = await this.#options.peers.callOthers('counts', [kind, names])
    return local.map((count, at) => count + sumAt(remote, at))
  }

  shareNotificationFlags(): void {
    void this.#options.peers.callOthers('flags', [this.#options.configuration.notificationFlags])
  }

  #localNames(kind: SubscriptionKind, glob: ByteString): readonly ByteString[] {
    return this.#options.subscriptions.names(kind).filter((name) => matchesGlob(glob, name))
  }

  #send(): void {
    const batch = this.#batch
    if (batch.length === 0) return
    this.#batch = []
    this.#batchBytes = 0
    const messages = batch.map(({ message }) => encodeMessage(message))
    void this.#broadcast.send(messages).then((counts) => {
      for (const [at, { onDone }] of batch.entries()) onDone(sumAt(counts, at))
    })
  }
}

export function encodeMessage({ channel, payload, isSharded }: Message): readonly Reply[] {
  return [channel, payload, isSharded ? 1 : 0]
}

export function decodeMessage(encoded: Reply): Message {
  const [channel, payload, isSharded] = asList(encoded)
  return { channel: asText(channel), payload: asText(payload), isSharded: isSharded === 1 }
}

function sumAt(responses: readonly (readonly Reply[])[], at: number): number {
  return responses.reduce((sum, counts) => sum + (typeof counts[at] === 'number' ? counts[at] : 0), 0)
}

export function asKind(value: Reply | undefined): SubscriptionKind {
  const kind = SUBSCRIPTION_KINDS.find((each) => each === value)
  if (kind === undefined) throw new MalformedBytes('unknown kind of subscription')
  return kind
}
