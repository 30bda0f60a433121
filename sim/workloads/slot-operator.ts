/**
 * An operator that constantly moves slots between groups: usually those of the clients' keys, and
 * occasionally a large range. It also cancels moves, adds and removes groups, and removes nodes.
 */
import { SLOT_COUNT } from '../../src/base/ids.ts'
import type { Clock } from '../../src/env/clock.ts'
import { slotOf } from '../../src/state/keys/slot.ts'
import { type ClientReply, RedisClient } from '../cluster/redis-client.ts'
import type { SimRandom } from '../world/random.ts'
import type { KeyClientWorld } from './keys/key-client.ts'

export type PlacementWorkload = {
  readonly pauseMsMax: number
  /** Nodes are removed only until this time, because replacing them takes a while. */
  readonly removalsUntilMs: number
  /** Called before a node's removal is requested. */
  readonly expectRemoval: (host: string) => void
  /** The clients' keys, whose slots are moved most often. */
  readonly keys: readonly string[]
  /** The buckets that hold the clients' rows. Without `keys`, only a rebalance or a removal moves key slots. */
  readonly buckets?: readonly number[]
  /** Makes replies get lost, so that writes that may have been applied are retried after their slots have moved. */
  readonly causeUnknownOutcomes: () => void
}

const REBALANCE_SHARE = 0.1
const CANCEL_SHARE = 0.15
const BUCKET_SHARE = 0.5
const LARGE_SHARE = 0.15
const UNKNOWN_OUTCOME_SHARE = 0.3
const ADD_GROUP_SHARE = 0.03
const REMOVE_GROUP_SHARE = 0.02
const REMOVE_NODE_SHARE = 0.02
const GROUPS_MAX = 4
const REQUEST_TIMEOUT_MS = 2_000

type Placement = {
  readonly groups: readonly { readonly group: number }[]
  readonly moves: readonly { readonly number: number }[]
  readonly bucketMoves?: Placement['moves']
}

export class SlotOperator {
  readonly #world: Pick<KeyClientWorld, 'place' | 'servers'>
  readonly #workload: PlacementWorkload
  readonly #random: SimRandom
  readonly #clock: Clock
  readonly #redis: RedisClient
  #lastMove = 0
  #groups: readonly number[] = [1]
  #isStopping = false
  readonly done: Promise<void>

  constructor(
    world: Pick<KeyClientWorld, 'place' | 'servers'>,
    workload: PlacementWorkload,
    random: SimRandom,
  ) {
    this.#world = world
    this.#workload = workload
    this.#random = random
    const { clock, network } = world.place('operator')
    this.#clock = clock
    this.#redis = new RedisClient(network)
    this.done = this.#run()
  }

  stop(): void {
    this.#isStopping = true
  }

  async #run(): Promise<void> {
    while (!this.#isStopping) {
      if (this.#redis.isConnected) this.#learn(await this.#call(this.#draw()))
      else {
        const { host, port } = this.#random.pick(this.#world.servers)
        await this.#redis.connect(host, port)
      }
      await new Promise<void>((resolve) =>
        this.#clock.setTimer(this.#random.next() * this.#workload.pauseMsMax, resolve),
      )
    }
    this.#redis.close()
  }

  #draw(): readonly string[] {
    if (this.#random.chance(REBALANCE_SHARE))
      return this.#lastMove % 2 === 0 ? ['REBALANCE'] : ['REBALANCE', 'FORCE']
    if (this.#groups.length < GROUPS_MAX && this.#random.chance(ADD_GROUP_SHARE)) return ['ADDGROUP']
    if (this.#random.chance(REMOVE_GROUP_SHARE))
      return ['REMOVEGROUP', String(this.#random.pick(this.#groups)), 'FORCE']
    if (
      this.#clock.monotonicMs() < this.#workload.removalsUntilMs &&
      this.#random.chance(REMOVE_NODE_SHARE)
    ) {
      const { host } = this.#random.pick(this.#world.servers)
      this.#workload.expectRemoval(host)
      return ['REMOVENODE', host]
    }
    if (this.#lastMove > 0 && this.#random.chance(CANCEL_SHARE)) return ['CANCEL', String(this.#lastMove)]
    if (this.#random.chance(UNKNOWN_OUTCOME_SHARE)) this.#workload.causeUnknownOutcomes()
    const to = String(this.#random.pick(this.#groups))
    const { keys, buckets = [] } = this.#workload
    if (buckets.length > 0 && (keys.length === 0 || this.#random.chance(BUCKET_SHARE))) {
      const bucket = String(this.#random.pick(buckets))
      return ['MOVEBUCKETS', bucket, bucket, to]
    }
    const slot = slotOf(this.#random.pick(keys))
    const length = this.#random.chance(LARGE_SHARE) ? this.#random.below(4_000) : this.#random.below(3)
    return ['MOVE', String(slot), String(Math.min(slot + length, SLOT_COUNT - 1)), to, 'FORCE']
  }

  #learn(reply: ClientReply): void {
    if (reply.kind !== 'bulk') return
    const { groups, moves, bucketMoves = [] } = JSON.parse(reply.text) as Placement
    this.#groups = groups.map(({ group }) => group)
    this.#lastMove = Math.max(moves.at(-1)?.number ?? 0, bucketMoves.at(-1)?.number ?? 0)
  }

  async #call(words: readonly string[]): Promise<ClientReply> {
    const timer = this.#clock.setTimer(REQUEST_TIMEOUT_MS, () => this.#redis.close())
    const reply = await this.#redis.call('HOLDFAST.PLACEMENT', ...words)
    timer.cancel()
    return reply
  }
}
