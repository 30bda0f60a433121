/** The blocked clients of one gateway: their timeouts, and their tickets (places in the wait queues of the group leaders). */

import type { ByteString } from '../../../../base/bytes.ts'
import type { CancelSignal } from '../../../../base/cancellation.ts'
import type { GroupId, ReplicaId } from '../../../../base/ids.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import type { Random } from '../../../../env/random.ts'
import type { BlockedCommand, BlockingRequest } from '../../../../redis/blocking-request.ts'
import type { ParsedCommand } from '../../../../redis/data-request.ts'
import { NIL_ARRAY, type Reply } from '../../../../state/keys/reply.ts'
import { asNumber, type GatewayPeers } from '../gateway-peers.ts'
import { BlockedClient, type BlockedClientHost } from './blocked-client.ts'
import { ExactPops } from './exact-pops.ts'
import { probeData } from './probe-data.ts'

/** Tickets are renewed this often, or more slowly so that a gateway renews at most one per millisecond. */
const RENEW_MS_MIN = 1_000
/** The same interval for idle queue workers, which are many. A worker also has its own timer in case a wakeup is lost. */
const RENEW_MS_PER_WORKER = 40
const WORKER_RENEW_MS_MAX = 30_000
const LEADER_POLL_MS = 50
/** The maximum time that a pop waits for an earlier blocked client, whose connection may be stalled. */
const TURN_MS_MAX = 2_000
const TIMER_MS_MAX = 2 ** 31 - 1

export type BlockedClientsOptions = {
  readonly clock: Clock
  readonly random: Random
  readonly peers: GatewayPeers
  readonly groupOf: (key: string) => GroupId | null
  /** Returns another object whenever the results of `groupOf` change. */
  readonly placement: () => object | null
  readonly leaderOf: (group: GroupId) => ReplicaId | null
}

/** The key that a pop takes data from. */
type Source = Pick<BlockingRequest, 'type' | 'consumerGroup'> & {
  readonly database: number
  readonly key: ByteString
}

/** A key with blocked clients that must be served before a pop: the clients with an ID below `before`. */
export type Contention = Source & { readonly before: number; readonly onlyWaiting: boolean }

type Submit = (command: ParsedCommand, respond: (reply: Reply) => void, waiterId?: number) => void

type Waiter = {
  readonly id: number
  readonly request: BlockingRequest
  readonly client: BlockedClient
  /** The start of the wait on the wall clock and on the monotonic clock. */
  readonly startMs: number
  readonly sinceMs: number
  group: GroupId | null
  /** The node that holds the ticket. */
  leader: ReplicaId | null
  renewal: Timer | null
  timeout: Timer | null
}

export class BlockedClients {
  readonly #options: BlockedClientsOptions
  /** The blocked clients that have registered a ticket, by ID. */
  readonly #waiters = new Map<number, Waiter>()
  /** All blocked clients that consume data, by source, the oldest first. */
  readonly #bySource = new Map<string, Set<Waiter>>()
  readonly #pops: ExactPops
  #lastId = 0
  #placement: object | null = null
  #isPolling = false

  constructor(options: BlockedClientsOptions) {
    this.#options = options
    this.#pops = new ExactPops(options.clock, options.random)
    options.peers.handle('wake', ([id]) => {
      this.#waiters.get(asNumber(id))?.client.signal('wake')
      return 1
    })
  }

  get isEmpty(): boolean {
    return this.#bySource.size === 0
  }

  /**
   * Returns null if no blocked client must be served before the pop. A blocking pop (`waiterId`) does not yield to clients
   * that are in their first attempt, because the consumers of a non-empty list would then pop one at a time.
   */
  contentionFor(source: Source, waiterId?: number): Contention | null {
    const contention = {
      ...source,
      before: waiterId ?? this.#lastId + 1,
      onlyWaiting: waiterId !== undefined,
    }
    return this.isContended(contention) ? contention : null
  }

  isContended(contention: Contention): boolean {
    return this.#firstIn(contention) !== null
  }

  /** Lets the blocked clients that precede a pop retry in order, until one finds no data or none is left. */
  async serve(contention: Contention): Promise<void> {
    for (let first = this.#firstIn(contention); first !== null; first = this.#firstIn(contention)) {
      const { promise, resolve } = Promise.withResolvers<boolean>()
      const timeout = this.#options.clock.setTimer(TURN_MS_MAX, () => resolve(false))
      void first.client.attemptNow().then(resolve)
      const hasEnded = await promise
      timeout.cancel()
      if (!hasEnded) return
      this.#forget(first)
    }
  }

  /** `submit` executes a command in the order of the client's connection. */
  block(
    request: BlockingRequest,
    submit: Submit,
    respond: (reply: Reply) => void,
    isClientGone: () => boolean,
  ): BlockedCommand {
    // Compute the ID in advance, because the first attempt starts before `#start` returns.
    const id = this.#lastId + 1
    const once = (command: ParsedCommand): Promise<Reply> =>
      new Promise((resolve) => submit(command, resolve, id))
    // Only list and sorted set pops need exactly-once execution. A stream keeps its entries, so a lost reply loses no data.
    const execute = (command: ParsedCommand): Promise<Reply> =>
      command === request.command && (request.type === 'list' || request.type === 'zset')
        ? this.#pops.execute(command, once, isClientGone)
        : once(command)
    const waiter = this.#start(request, execute, respond)
    for (const name of sourcesOf(request))
      this.#bySource.set(name, (this.#bySource.get(name) ?? new Set()).add(waiter))
    return waiter.client
  }

  /** Waits in the same queue as `block`, but takes no data, so no pop yields to it. See `KeySession.awaitData`. */
  awaitData(request: BlockingRequest, submit: Submit, signal: CancelSignal | undefined): Promise<Reply> {
    const once = (command: ParsedCommand): Promise<Reply> =>
      new Promise((resolve) => submit(command, resolve))
    const execute = (command: ParsedCommand): Promise<Reply> =>
      command.info === request.command.info ? probeData(request, command, once) : once(command)
    return new Promise((resolve) => {
      const { client } = this.#start(request, execute, resolve)
      signal?.addEventListener('abort', () => client.interrupt(null))
    })
  }

  #start(
    request: BlockingRequest,
    execute: BlockedClientHost['execute'],
    respond: (reply: Reply) => void,
  ): Waiter {
    const client = new BlockedClient(request, { execute, enqueue: () => this.#enqueue(waiter) })
    const { clock } = this.#options
    this.#lastId += 1
    const waiter: Waiter = {
      id: this.#lastId,
      request,
      client,
      startMs: Math.floor(clock.wallMs()),
      sinceMs: clock.monotonicMs(),
      group: null,
      leader: null,
      renewal: null,
      timeout: null,
    }
    if (request.timeoutMs > 0) this.#armTimeout(waiter, request.timeoutMs)
    void client.run().then(({ reply, isServed }) => {
      waiter.timeout?.cancel()
      waiter.renewal?.cancel()
      this.#waiters.delete(waiter.id)
      this.#forget(waiter)
      // Pass the wakeup on to the next client, unless this client popped from its only key: that pop's own event wakes the next
      // client.
      this.#leave(waiter, !isServed || request.keys.length > 1 || request.type === 'stream')
      respond(reply)
    })
    return waiter
  }

  #firstIn(contention: Contention): Waiter | null {
    for (const waiter of this.#bySource.get(nameOf(contention)) ?? []) {
      if (waiter.id >= contention.before) break
      if (waiter.client.hasWaited || !contention.onlyWaiting) return waiter
    }
    return null
  }

  #forget(waiter: Waiter): void {
    for (const name of sourcesOf(waiter.request)) {
      const waiters = this.#bySource.get(name)
      if (waiters?.delete(waiter) === true && waiters.size === 0) this.#bySource.delete(name)
    }
  }

  #armTimeout(waiter: Waiter, remainingMs: number): void {
    waiter.timeout = this.#options.clock.setTimer(Math.min(remainingMs, TIMER_MS_MAX), () => {
      if (remainingMs > TIMER_MS_MAX) this.#armTimeout(waiter, remainingMs - TIMER_MS_MAX)
      else waiter.client.interrupt(NIL_ARRAY)
    })
  }

  async #enqueue(waiter: Waiter): Promise<void> {
    const { clock, peers, groupOf } = this.#options
    const { id, request, startMs, sinceMs } = waiter
    this.#waiters.set(id, waiter)
    this.#schedulePoll()
    const { size } = this.#waiters
    const workerMs = request.type === 'queue' ? Math.min(WORKER_RENEW_MS_MAX, size * RENEW_MS_PER_WORKER) : 0
    const renewMs = Math.max(RENEW_MS_MIN, size, workerMs)
    waiter.renewal?.cancel()
    waiter.renewal = clock.setTimer(renewMs, () => waiter.client.signal('renew'))
    waiter.group = groupOf(request.keys[0] as string)
    const leader = this.#leaderOf(waiter)
    if (leader !== waiter.leader) this.#leave(waiter, true)
    waiter.leader = leader
    const ageMs = Math.floor(clock.monotonicMs() - sinceMs)
    const ticket = [id, startMs, ageMs, renewMs, labelOf(waiter), request.command.database ?? 0, request.keys]
    if (leader !== null) await peers.call(leader, 'enqueue', ticket)
  }

  #leave({ id, leader }: Waiter, mayPassOn: boolean): void {
    if (leader !== null) void this.#options.peers.call(leader, 'leave', [id, mayPassOn ? 1 : 0])
  }

  #leaderOf({ group }: Waiter): ReplicaId | null {
    return group === null ? null : this.#options.leaderOf(group)
  }

  /** Moves the tickets when a leader changes or a slot has moved. */
  #schedulePoll(): void {
    if (this.#isPolling || this.#waiters.size === 0) return
    this.#isPolling = true
    this.#options.clock.setTimer(LEADER_POLL_MS, () => {
      this.#isPolling = false
      const [placement, leaders] = [this.#options.placement(), new Map<GroupId | null, ReplicaId | null>()]
      for (const waiter of this.#waiters.values()) {
        if (placement !== this.#placement)
          waiter.group = this.#options.groupOf(waiter.request.keys[0] as string)
        if (!leaders.has(waiter.group)) leaders.set(waiter.group, this.#leaderOf(waiter))
        if (leaders.get(waiter.group) !== waiter.leader) waiter.client.signal('renew')
      }
      this.#placement = placement
      this.#schedulePoll()
    })
  }
}

/** XREAD consumes nothing, so each such client has a queue of its own. */
function labelOf({ id, startMs, request: { type, consumerGroup } }: Waiter): string {
  if (type === 'queue') return 'd'
  if (type !== 'stream') return type === 'list' ? 'l' : 'z'
  return consumerGroup === null ? `t${startMs}.${id}` : `t:${consumerGroup}`
}

/** The names of the keys that the request consumes data from. Empty for XREAD and QWAIT, which consume nothing. */
function sourcesOf({ command, type, keys, consumerGroup }: BlockingRequest): readonly string[] {
  if (type === 'queue' || (type === 'stream' && consumerGroup === null)) return []
  return keys.map((key) => nameOf({ database: command.database ?? 0, key, type, consumerGroup }))
}

function nameOf({ database, key, type, consumerGroup }: Source): string {
  return `${database} ${type} ${key.length} ${key}${consumerGroup ?? ''}`
}
