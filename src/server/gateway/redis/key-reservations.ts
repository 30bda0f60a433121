/**
 * Delays the writes to keys that a starving transaction has read (docs/internals/design/tables/transactions.md).
 *
 * Failure model: every gateway keeps the reservations in memory. One that is lost or expires only costs another attempt.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { Queue } from '../../../base/containers/queue.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { ParsedCommand } from '../../../redis/data-request.ts'
import type { WatchedKey } from '../../../state/keys/command.ts'
import { commandKeys } from '../../../state/keys/command-keys.ts'
import { isLoggedScriptCommand } from '../../../state/keys/script/script-names.ts'
import type { PopGate } from './blocking/pop-gate.ts'
import { asList, asNumber, asText, type GatewayPeers } from './gateway-peers.ts'

/** Renewals do not extend a reservation beyond this or its first lease, which bounds the wait of a write. */
const RESERVATION_MS_MAX = 5_000

type Gate = Pick<PopGate, 'add' | 'isIdle'>
type Command = Pick<ParsedCommand, 'info' | 'args' | 'database'>
type Reservation = {
  /** The wall time at which the transaction began. Gateways and shards order the owners by it, so that two never wait for each other. */
  readonly ticket: number
  readonly untilMs: number
  readonly ended: PromiseWithResolvers<void>
  readonly names: ReadonlySet<ByteString>
  readonly timer: Timer
}

export class KeyReservations {
  readonly #clock: Clock
  readonly #peers: GatewayPeers
  readonly #owners = new Map<number, Reservation>()

  constructor(clock: Clock, peers: GatewayPeers) {
    this.#clock = clock
    this.#peers = peers
    peers.handle('reserve', ([owner, ticket, leaseMs, names]) => {
      this.#set(asNumber(owner), asNumber(ticket), asNumber(leaseMs), asList(names).map(asText))
      return []
    })
  }

  /** Replaces the owner's keys on all reachable gateways. */
  async reserve(owner: number, keys: readonly WatchedKey[], leaseMs: number, ticket: number): Promise<void> {
    if (keys.length === 0 && !this.#owners.has(owner)) return
    const names = keys.map(({ key, database }) => nameOf(key, database))
    this.#set(owner, ticket, leaseMs, names)
    await this.#peers.callOthers('reserve', [owner, ticket, leaseMs, names])
  }

  /** Waits for the present reservations of the written keys, or only for the earlier ones if `owner` passes its `own` ticket. Null if there are none. */
  wait(
    writers: readonly { readonly commands: readonly Command[] }[],
    owner = -1,
    own = Number.POSITIVE_INFINITY,
  ): Promise<unknown> | null {
    if (this.#owners.size === 0) return null
    const written = writers
      .flatMap(({ commands }) => commands)
      .filter(mayWrite)
      .flatMap(({ info, args, database }) => commandKeys(info, args).map((key) => nameOf(key, database)))
    const ends = [...this.#owners].flatMap(([other, { ticket, names, ended }]) =>
      (ticket - own || other - owner) < 0 && written.some((name) => names.has(name)) ? ended.promise : [],
    )
    return ends.length === 0 ? null : Promise.all(ends)
  }

  /** Holds a connection's write to a reserved key, and the requests behind it. */
  gate(next: Gate): Gate {
    const held = new Queue<{ readonly ready: Promise<unknown> | null; readonly submit: () => void }>()
    const drain = async (): Promise<void> => {
      for (let first = held.first; first !== undefined; first = held.first) {
        await first.ready
        first.submit()
        held.shift()
      }
    }
    return {
      get isIdle() {
        return held.length === 0 && next.isIdle
      },
      add: (request, respond, waiterId) => {
        const ready = this.wait([request.kind === 'command' ? { commands: [request] } : request])
        if (ready === null && held.length === 0) return next.add(request, respond, waiterId)
        held.push({ ready, submit: () => next.add(request, respond, waiterId) })
        if (held.length === 1) void drain()
      },
    }
  }

  stop(): void {
    for (const owner of this.#owners.keys()) this.#end(owner)
  }

  #set(owner: number, ticket: number, leaseMs: number, names: readonly ByteString[]): void {
    if (names.length === 0) return this.#end(owner)
    const [nowMs, earlier] = [this.#clock.monotonicMs(), this.#owners.get(owner)]
    const { untilMs = nowMs + Math.max(RESERVATION_MS_MAX, leaseMs), ended = Promise.withResolvers<void>() } =
      earlier ?? {}
    earlier?.timer.cancel()
    const timer = this.#clock.setTimer(Math.max(0, Math.min(leaseMs, untilMs - nowMs)), () =>
      this.#end(owner),
    )
    this.#owners.set(owner, { ticket, untilMs, ended, timer, names: new Set(names) })
  }

  #end(owner: number): void {
    this.#owners.get(owner)?.timer.cancel()
    this.#owners.get(owner)?.ended.resolve()
    this.#owners.delete(owner)
  }
}

function mayWrite({ info: { name, flags } }: Command): boolean {
  return (flags.includes('write') && name !== 'holdfast.watch') || isLoggedScriptCommand(name)
}

function nameOf(key: ByteString, database = 0): ByteString {
  return `${database} ${key}`
}
