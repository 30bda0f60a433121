/**
 * Adapts shard commands (base/shard.ts) to the key-value state machine, which gives them a slot, a session
 * and a record range. An injected executor implements them, so `state/keys` does not import `state/tables`.
 */

import assert from 'node:assert/strict'
import { slotOfShard } from '../../base/buckets.ts'
import type { ByteString } from '../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { type KeyValue, META_PARTITION } from '../../base/machine.ts'
import type { ShardExecutor, ShardRecords } from '../../base/shard.ts'
import type { ShardCommand, ShardStep } from './command.ts'
import { shardPrefix } from './record-keys.ts'
import type { Reply } from './reply.ts'
import { executeOnce } from './sessions/session.ts'
import type { KvTransaction } from './transaction.ts'

/** The executor of a state machine that was created without shard support. */
export const noShards: ShardExecutor = () => assert.fail('a shard command requires a shard executor')

export function executeShard(
  transaction: KvTransaction,
  { shard, args, session }: ShardCommand,
  execute: ShardExecutor,
): Reply | undefined {
  const records = new RecordsOfShard(transaction, shard)
  const run = (): ByteString | undefined => execute(records, args, false)
  return session === null ? run() : executeOnce(transaction, session, slotOfShard(shard), run)
}

/**
 * Runs the shard steps of an atomic commit. `refusal` is the reply of the first shard that rejected its step. Returns
 * undefined after a cache miss.
 */
export function executeShardSteps(
  transaction: KvTransaction,
  steps: readonly ShardStep[],
  execute: ShardExecutor,
): { readonly replies: readonly ByteString[]; readonly refusal: ByteString | null } | undefined {
  // Each shard may appear only once, because a step does not see the writes of other steps.
  if (steps.length > 1 && new Set(steps.map(({ shard }) => shard)).size !== steps.length)
    assert.fail('a command must have at most one step per shard')
  let refusal: ByteString | null = null
  const replies = steps.map(({ shard, args }) => {
    const records = new RecordsOfShard(transaction, shard)
    const reply = execute(records, args, false)
    if (records.hasRefused) refusal ??= reply ?? null
    return reply
  })
  return replies.every((reply) => reply !== undefined) ? { replies, refusal } : undefined
}

export function queryShard(
  transaction: KvTransaction,
  { shard, args }: ShardCommand,
  execute: ShardExecutor,
): Reply | undefined {
  return execute(new RecordsOfShard(transaction, shard), args, true)
}

class RecordsOfShard implements ShardRecords {
  readonly timeMs: number
  hasRefused = false
  readonly #transaction: KvTransaction
  readonly #prefix: ByteString

  constructor(transaction: KvTransaction, shard: ByteString) {
    this.timeMs = transaction.timeMs
    this.#transaction = transaction
    this.#prefix = shardPrefix(shard)
  }

  get(key: ByteString): ByteString | null | undefined {
    return this.#transaction.get(this.#prefix + key)
  }

  get batchBytesMax(): number | undefined {
    const { machineVersion, limits } = this.#transaction
    return machineVersion >= FEATURE_VERSIONS.smallBatches ? limits.batchBytesMax : undefined
  }

  range(from: ByteString, to: ByteString, limit: number, bytesMax?: number): readonly KeyValue[] | undefined {
    const range = { from: this.#prefix + from, to: this.#prefix + to, limit }
    const found = this.#transaction.whole(bytesMax === undefined ? range : { ...range, bytesMax })
    return found?.map(({ key, value }) => ({ key: key.slice(this.#prefix.length), value }))
  }

  write(key: ByteString, value: ByteString | null, before?: ByteString | null): void {
    this.#transaction.write(META_PARTITION, this.#prefix + key, value, before)
  }

  refuse(): void {
    this.hasRefused = true
  }
}
