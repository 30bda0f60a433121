/**
 * Routes shard commands (state/tables/shard/execute-shard.ts) and atomic commits to the group that owns their slots, including
 * during a slot migration.
 *
 * Failure model: rejects with a `StorageError`. Nothing was written unless it is `outcomeUnknown`.
 */

import assert from 'node:assert/strict'
import { BUCKET_COUNT, FIRST_BUCKET_SLOT, isBucketSlot, slotOfShard } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import { type GroupId, type ReplicaId, SLOT_COUNT } from '../../../base/ids.ts'
import { type Clock, sleep } from '../../../env/clock.ts'
import { type Catalog, groupOfSlot, soleGroup } from '../../../state/cluster/catalog.ts'
import type { KvCommand, WatchedKey } from '../../../state/keys/command.ts'
import { carriedCommands, type OutboxCommand } from '../../../state/keys/outbox/outbox-command.ts'
import { isError, type Reply } from '../../../state/keys/reply.ts'
import { isOutOfScope, peerOfRefusal } from '../../../state/keys/slots/out-of-scope.ts'
import { shardsGainingRows } from '../../../state/machines/data-machine.ts'
import { ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import type { GroupRouter } from '../../routing/group-router.ts'
import { failureError } from '../../routing/operation.ts'

/** The retry delay. A moving slot is unserved for a few milliseconds. */
const PAUSE_MS = 5
const TIMEOUT_MS = 10_000
const OVERHEAD_BYTES = 64
const ITEM_OVERHEAD_BYTES = 12

export type ShardRouterWorld = {
  readonly clock: Clock
  /** Null until the node is serving. */
  readonly router: () => GroupRouter<KvCommand, Reply> | null
  readonly catalog: () => Catalog | null
  /** See `CompactionPace.delay`. */
  readonly delayOf?: (shard: ByteString) => Promise<void> | null
}

/** `split`: the slots are in several groups. The caller must resend `command` if it now has a session tag. */
type Sent =
  { readonly kind: 'reply'; readonly reply: Reply } | { readonly kind: 'split'; readonly command: KvCommand }

type Answer = { readonly reply: Reply; readonly tagged: KvCommand | undefined }

export class ShardRouter {
  readonly #world: ShardRouterWorld

  constructor(world: ShardRouterWorld) {
    this.#world = world
  }

  /** Null if no group owns the slot, or this node does not know the owner. */
  groupOf(shard: ByteString): GroupId | null {
    const catalog = this.#world.catalog()
    return catalog === null ? null : groupOfSlot(catalog, slotOfShard(shard))
  }

  /** False on a single node, where a linearizable read costs no round trip. */
  get hasPeers(): boolean {
    return (this.#world.catalog()?.nodes.length ?? 1) > 1
  }

  /** The term in which this node leads the group. Null if it does not lead it. */
  leaderTerm(group: GroupId): number | null {
    return this.#world.router()?.leaderTerm(group) ?? null
  }

  /** The leader of the group, as far as this node knows. */
  leaderOf(group: GroupId): ReplicaId | null {
    return this.#world.router()?.leaderOf(group)?.leader ?? null
  }

  /** The group that owns all these shards and key slots. */
  ownerOf(shards: readonly ByteString[], keySlots: readonly number[]): GroupId | 'several' | null {
    return this.#ownerOf((shards.map(slotOfShard) as number[]).concat(keySlots))
  }

  /**
   * Runs a read step on this node's replica without a ReadIndex round, so the result may be stale. Resolves to null unless that
   * replica leads the group and serves the shard. The caller then uses `ask`, which retries and reports errors.
   */
  readAsLeader(shard: ByteString, args: readonly ByteString[]): Promise<ByteString | null> {
    const [router, group] = [this.#world.router(), this.groupOf(shard)]
    if (router === null || group === null || this.leaderTerm(group) === null) return Promise.resolve(null)
    const command: KvCommand = { kind: 'shard', shard, args, session: null }
    return new Promise((resolve) => {
      router.submit(
        {
          group,
          isWrite: false,
          command,
          bytes: OVERHEAD_BYTES,
          lane: null,
          mayBeStale: true,
          needsLocalLeader: true,
        },
        { reply: (reply) => resolve(typeof reply === 'string' ? reply : null), fail: () => resolve(null) },
      )
    })
  }

  /** Whether an ordered session orders its writes across these slots, because one watermark covers them (state/keys/sessions/session.ts). */
  ordersAllSlots(slots: ReadonlySet<number>): boolean {
    const catalog = this.#world.catalog()
    if (catalog === null || soleGroup(catalog) === null) return false
    if (catalog.nextMove === 1) return true
    return [...slots].every((slot) => slot < SLOT_COUNT)
  }

  /** The group of each bucket, or 0 if that group owns the first key slot. */
  bucketRoutes(): number[] {
    const catalog = this.#world.catalog()
    const ownerOf = (slot: number): number => (catalog && groupOfSlot(catalog, slot)) ?? 0
    const owners = Array.from({ length: BUCKET_COUNT }, (_, number) => ownerOf(FIRST_BUCKET_SLOT + number))
    return owners.map((owner) => (owner === ownerOf(0) ? 0 : owner))
  }

  /** Returns the reply of `executeShardStep`. A write is applied at most once. */
  async ask(shard: ByteString, args: readonly ByteString[], isWrite: boolean): Promise<ByteString> {
    const immediate = isWrite ? null : this.#readImmediately(shard, args)
    if (immediate !== null) return immediate
    const command: KvCommand = { kind: 'shard', shard, args, session: null }
    const sent = await this.#route([slotOfShard(shard)], command, isWrite, false)
    assert(sent.kind === 'reply', 'one slot has one owner')
    if (isWrite) await this.throttle(command)
    return bytesOf(sent.reply)
  }

  async askOutbox(command: OutboxCommand, isWrite: boolean): Promise<Reply> {
    const sent = await this.#route([command.slot], command, isWrite, false)
    assert(sent.kind === 'reply', 'one slot has one owner')
    return sent.reply
  }

  /** Call before replying to a write. Waits while the compaction of a shard that got rows is too far behind. */
  async throttle(command: KvCommand): Promise<void> {
    for (const shard of shardsGainingRows(command)) {
      const delay = this.#world.delayOf?.(shard)
      if (delay) await delay
    }
  }

  /** Sends a write to the group that owns all the slots. `isTagged`: it may have been sent before, under its session tag. */
  send(slots: readonly number[], command: KvCommand, isTagged: boolean): Promise<Sent> {
    return this.#route(slots, command, true, isTagged)
  }

  async #route(
    slots: readonly number[],
    first: KvCommand,
    isWrite: boolean,
    wasTagged: boolean,
  ): Promise<Sent> {
    const { clock } = this.#world
    let untilMs: number | undefined
    const isLate = (): boolean => clock.monotonicMs() >= (untilMs ??= clock.monotonicMs() + TIMEOUT_MS)
    let command = first
    let isTagged = wasTagged
    let named: GroupId | null = null
    for (;;) {
      const group = named ?? this.#ownerOf(slots)
      // A node can learn of the cluster's first sharded table before it learns the owners of the buckets.
      if (group === null && slots.some(isBucketSlot) && !isLate()) {
        await sleep(clock, PAUSE_MS)
        continue
      }
      if (group === null) throw this.#giveUp(command, isTagged, 'slotNotServed')
      if (group === 'several') return { kind: 'split', command }
      const { reply, tagged } = await this.#submit(group, command, isWrite, isTagged)
      if (!isOutOfScope(reply)) return { kind: 'reply', reply }
      if (tagged !== undefined) {
        command = tagged
        isTagged = true
      }
      if (isLate()) throw this.#giveUp(command, isTagged, 'slotMoving')
      // During the handover each group redirects to the other, so follow only one redirect in a row.
      named = named === null ? peerOfRefusal(reply) : null
      await sleep(clock, PAUSE_MS)
    }
  }

  #ownerOf(slots: readonly number[]): GroupId | 'several' | null {
    const catalog = this.#world.catalog()
    if (catalog === null) return null
    let owner: GroupId | 'several' | null = null
    for (const slot of slots) {
      const group = groupOfSlot(catalog, slot)
      if (group === null) return null
      owner = owner === null || owner === group ? group : 'several'
    }
    return owner
  }

  /** Reads a shard's head on a sole voter without a ReadIndex round. Null: the read takes the general path. */
  #readImmediately(shard: ByteString, args: readonly ByteString[]): ByteString | null {
    const group = args[0] === ShardStep.head ? this.groupOf(shard) : null
    const reads = group === null ? null : this.#world.router()?.immediateReads(group)
    const reply = reads?.read({ kind: 'shard', shard, args, session: null })
    return typeof reply === 'string' ? reply : null
  }

  /** A tagged command may have been applied before its slot was frozen. Only the slot's new owner could tell. */
  #giveUp(command: KvCommand, isTagged: boolean, reason: 'slotNotServed' | 'slotMoving'): StorageError {
    if (!isTagged) return storageError(reason)
    this.#world.router()?.giveUp(command)
    return storageError('outcomeUnknown')
  }

  #submit(group: GroupId, command: KvCommand, isWrite: boolean, isTagged: boolean): Promise<Answer> {
    const router = this.#world.router()
    if (router === null) {
      const refusal = storageError('groupUnavailable', { message: 'this node is not serving yet' })
      return Promise.reject(isTagged ? storageError('outcomeUnknown') : refusal)
    }
    const bytes = OVERHEAD_BYTES + payloadBytes(command)
    return new Promise((resolve, reject) => {
      router.submit(
        { group, isWrite, command, bytes, lane: null, isTagged },
        {
          reply: (reply, tagged) => resolve({ reply, tagged: tagged as KvCommand | undefined }),
          fail: (failure) => reject(failureError(failure)),
        },
      )
    })
  }
}

function payloadBytes(command: KvCommand): number {
  if (command.kind === 'outbox') return bytesOfCommand([], carriedCommands(command.step))
  if (command.kind !== 'transaction') return command.kind === 'shard' ? bytesOfArguments(command.args) : 0
  const { watches, commands, atomic } = command
  let bytes =
    bytesOfCommand(watches, atomic?.shards ?? []) + bytesOfCommand([], carriedCommands(atomic?.outbox))
  for (const args of commands) bytes += bytesOfArguments(args)
  return bytes
}

/** The approximate size in the WAL of these checks, commands and shard steps. */
export function bytesOfCommand(
  checks: readonly WatchedKey[],
  steps: readonly { readonly args: readonly ByteString[] }[],
): number {
  let bytes = 0
  for (const { key } of checks) bytes += key.length + ITEM_OVERHEAD_BYTES
  for (const { args } of steps) bytes += bytesOfArguments(args)
  return bytes
}

function bytesOfArguments(args: readonly ByteString[]): number {
  let bytes = ITEM_OVERHEAD_BYTES
  for (let at = 0; at < args.length; at++) bytes += (args[at] as ByteString).length + 1
  return bytes
}

function bytesOf(reply: Reply): ByteString {
  if (typeof reply === 'string') return reply
  throw refused(isError(reply) ? reply.text : JSON.stringify(reply))
}

/** The group rejected the command's session tag (state/keys/sessions/session.ts). */
function refused(text: string): StorageError {
  return storageError('outcomeUnknown', { message: `the group answered: ${text}` })
}
