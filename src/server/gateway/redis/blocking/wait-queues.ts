/**
 * The queues of blocked clients, kept in memory by the leader of the keys' group. One queue for all gateways makes blocking
 * fair: a change to a key wakes the client that has waited longest, wherever it is connected.
 *
 * A wakeup is only a hint to try again; the pop itself is an ordinary write. Each blocked client has a queue entry, its
 * ticket. Gateways renew their tickets and then check the keys, so a lost ticket or wakeup delays a client but never loses
 * data.
 */
import { MalformedBytes } from '../../../../base/byte-reader.ts'
import type { ByteString } from '../../../../base/bytes.ts'
import type { ReplicaId } from '../../../../base/ids.ts'
import type { MachineEvent } from '../../../../base/machine.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import { asList, asNumber, asText, type GatewayPeers } from '../gateway-peers.ts'

/** A ticket expires this long after the renewal interval that its gateway announced. */
const GRACE_MS = 1_000
/** The largest renewal interval that is accepted. A gateway requests about one millisecond per blocked client. */
const RENEW_MS_MAX = 24 * 3_600_000
const KEY_REMOVED: ReadonlySet<string> = new Set(['del', 'expired', 'rename_from', 'move_from'])

type Ticket = {
  readonly gateway: ReplicaId
  readonly id: number
  readonly keys: readonly ByteString[]
  /** Clients with the same label compete for the same data. Its first letter is the event class of the type. */
  readonly label: string
  /** The gateway's wall clock at the start of the wait. It tells apart the IDs of a gateway that has restarted. */
  readonly startMs: number
  /** The start of the wait on this node's monotonic clock, so that clock skew cannot reorder clients. */
  readonly sinceMs: number
  isWoken: boolean
  expiry: Timer | null
}

export class WaitQueues {
  readonly #peers: GatewayPeers
  readonly #tickets = new Map<string, Ticket>()
  /** By database and key, then by label; the oldest ticket first. */
  readonly #queues = new Map<string, Map<string, Ticket[]>>()

  constructor(clock: Clock, peers: GatewayPeers) {
    this.#peers = peers
    peers.handle('enqueue', ([id, startMs, ageMs, renewMs, label, database, keys], gateway) => {
      const lifetimeMs = asRenewMs(asNumber(renewMs)) + GRACE_MS
      const names = new Set(asList(keys).map((key) => nameOf(asNumber(database), asText(key))))
      const fresh = {
        gateway,
        id: asNumber(id),
        keys: [...names],
        label: asText(label),
        startMs: asNumber(startMs),
        sinceMs: clock.monotonicMs() - asNumber(ageMs),
      }
      const known = this.#tickets.get(nameOf(gateway, fresh.id))
      if (known !== undefined && known.startMs !== fresh.startMs) this.#remove(known, true)
      const ticket =
        known?.startMs === fresh.startMs ? known : this.#add({ ...fresh, isWoken: false, expiry: null })
      ticket.isWoken = false
      ticket.expiry?.cancel()
      ticket.expiry = clock.setTimer(lifetimeMs, () => this.#remove(ticket, true))
      return 1
    })
    peers.handle('leave', ([id, mayPassOn], gateway) => {
      const ticket = this.#tickets.get(nameOf(gateway, asNumber(id)))
      if (ticket !== undefined) this.#remove(ticket, mayPassOn === 1)
      return 1
    })
  }

  get isEmpty(): boolean {
    return this.#tickets.size === 0
  }

  stop(): void {
    for (const { expiry } of this.#tickets.values()) expiry?.cancel()
  }

  /** The events of one command. A pop that leaves elements behind wakes the next client, as a push does. */
  onEvents(events: readonly MachineEvent[]): void {
    const lastByKey = new Map<string, MachineEvent & { readonly kind: 'key' }>()
    for (const event of events) {
      if (event.kind !== 'key') continue
      const name = nameOf(event.database, event.key)
      if (this.#queues.has(name)) lastByKey.set(name, event)
    }
    for (const [name, event] of lastByKey) {
      for (const [label, queue] of this.#queues.get(name) ?? []) {
        // Wake stream clients on every event, because a consumer group must also learn that its stream was deleted.
        const hasData =
          !KEY_REMOVED.has(event.name) && (event.eventClass === 'g' || event.eventClass === label[0])
        if (hasData || label[0] === 't') this.#wakeFirst(queue)
      }
    }
  }

  #wakeFirst(queue: readonly Ticket[]): void {
    const ticket = queue.find(({ isWoken, gateway }) => !isWoken && this.#peers.isReachable(gateway))
    if (ticket === undefined) return
    ticket.isWoken = true
    void this.#peers.call(ticket.gateway, 'wake', [ticket.id])
  }

  #add(ticket: Ticket): Ticket {
    this.#tickets.set(nameOf(ticket.gateway, ticket.id), ticket)
    for (const name of ticket.keys) {
      const byLabel = this.#queues.get(name) ?? new Map<string, Ticket[]>()
      const queue = byLabel.get(ticket.label) ?? []
      this.#queues.set(name, byLabel.set(ticket.label, queue))
      queue.splice(queue.findLastIndex(({ sinceMs }) => sinceMs <= ticket.sinceMs) + 1, 0, ticket)
    }
    return ticket
  }

  /** If `mayPassOn` is set, a wakeup that this ticket received is passed on to the next ticket in the queue. */
  #remove(ticket: Ticket, mayPassOn: boolean): void {
    ticket.expiry?.cancel()
    this.#tickets.delete(nameOf(ticket.gateway, ticket.id))
    for (const name of ticket.keys) {
      const byLabel = this.#queues.get(name) as Map<string, Ticket[]>
      const queue = byLabel.get(ticket.label) as Ticket[]
      queue.splice(queue.indexOf(ticket), 1)
      if (queue.length === 0) byLabel.delete(ticket.label)
      if (byLabel.size === 0) this.#queues.delete(name)
      // A queue worker may be the only one that has a timer for the next due time.
      if (mayPassOn && (ticket.isWoken || ticket.label === 'd')) this.#wakeFirst(queue)
    }
  }
}

function asRenewMs(value: number): number {
  if (!(value >= 0 && value <= RENEW_MS_MAX)) throw new MalformedBytes('renewal interval out of range')
  return value
}

function nameOf(scope: number, name: string | number): string {
  return `${scope}:${name}`
}
