/**
 * eRaft's ShardKVService: PUT, APPEND and GET of strings. eRaft clients retry a command on any server until
 * they get a reply. Their client and command ids map to a deduplication session, so that it takes effect once
 * (docs/internals/formats/keyspace.md, "Sessions").
 */
import { Buffer } from 'node:buffer'
import { type ByteString, bufferToBytes, bytesToUtf8, utf8ToBytes } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import { type Catalog, groupOfSlot } from '../../../state/cluster/catalog.ts'
import type { DedupTag, KvCommand } from '../../../state/keys/command.ts'
import { type ErrorReply, isError, type Reply } from '../../../state/keys/reply.ts'
import { isOutOfScope } from '../../../state/keys/slots/out-of-scope.ts'
import type { GroupRouter } from '../../routing/group-router.ts'
import type { OperationFailure } from '../../routing/operation.ts'
import {
  Err,
  KeyOp,
  type KeyRequest,
  type KeyResponse,
  type ShardsRequest,
  type ShardsResponse,
} from './messages.ts'
import { keyOfStored, SHARD_COUNT, shardOf, slotOfShard, storedKey } from './shards.ts'

export type EraftSources = {
  readonly clock: Clock
  /** Null: the node does not serve yet. */
  readonly router: () => GroupRouter<KvCommand, Reply> | null
  readonly catalog: () => Catalog | null
}

const COMMAND_OVERHEAD_BYTES = 64
const COMMAND_ID_MAX = 2n ** 52n
const KEYS_PER_READ = 500
const KEYS_MAX = 0x7fff_ffff
const FORGOTTEN = /^SESSIONFORGOTTEN /

type Answer = { readonly reply: Reply } | { readonly failure: OperationFailure }

export class EraftKeys {
  readonly #sources: EraftSources

  constructor(sources: EraftSources) {
    this.#sources = sources
  }

  async command(request: KeyRequest): Promise<KeyResponse> {
    const key = utf8ToBytes(request.key)
    const stored = storedKey(key)
    const slot = slotOfShard(shardOf(key))
    if (request.op === KeyOp.get) {
      const answer = await this.#ask(slot, ['get', stored], null)
      if ('reply' in answer && answer.reply === null) return { err: Err.noKey, value: '' }
      return { err: errOf(answer), value: textOf(answer) }
    }
    const name = request.op === KeyOp.append ? 'append' : request.op === KeyOp.put ? 'set' : null
    if (name === null) return { err: `${Err.notReady}: there is no operation ${request.op}`, value: '' }
    const sequence = sequenceOf(request)
    // Substituting another id could make two different commands look like duplicates.
    if (sequence === null) return { err: `${Err.notReady}: command ids go from 0 to 2^52`, value: '' }
    const session = sessionOf(request, sequence, this.#sources.clock.wallMs())
    const answer = await this.#ask(slot, [name, stored, utf8ToBytes(request.value)], session)
    return { err: errOf(answer), value: '' }
  }

  /** The keys and values that eRaft clients have stored in these shards. */
  async getShardsData({ config_num, shard_ids }: ShardsRequest): Promise<ShardsResponse> {
    if (config_num > (this.#sources.catalog()?.configuration ?? 0)) return { err: Err.notReady }
    const shards: Record<number, { kv: Record<string, string> }> = {}
    for (const shard of shard_ids) {
      if (shard < 0 || shard >= SHARD_COUNT) return { err: `${Err.wrongGroup}: there is no shard ${shard}` }
      const slot = slotOfShard(shard)
      const found = await this.#ask(slot, ['cluster|getkeysinslot', '', String(slot), String(KEYS_MAX)], null)
      const err = errOf(found)
      if (err !== Err.ok) return { err }
      const kv = await this.#read(slot, shard, 'reply' in found ? (found.reply as readonly ByteString[]) : [])
      if (kv === null) return { err: Err.timeout }
      shards[shard] = { kv }
    }
    return { err: Err.ok, config_num, shards }
  }

  /**
   * Runs a command for the unsharded service. Its client treats every error except ErrWrongLeader and ErrTimeout as success,
   * so other failures are returned as ErrTimeout.
   */
  async unshardedCommand(request: KeyRequest): Promise<KeyResponse> {
    const response = await this.command(request)
    const isUnderstood = [Err.ok, Err.noKey, Err.wrongLeader].some((err) => err === response.err)
    return isUnderstood ? response : { err: Err.timeout, value: '' }
  }

  /** Null: the shard's group is unavailable. */
  async countKeys(shard: number): Promise<number | null> {
    const slot = slotOfShard(shard)
    const answer = await this.#ask(slot, ['cluster|countkeysinslot', '', String(slot)], null)
    return 'reply' in answer && typeof answer.reply === 'number' ? answer.reply : null
  }

  /** A no-op: groups delete the data of migrated slots themselves. */
  async deleteShardsData({ config_num }: ShardsRequest): Promise<ShardsResponse> {
    return { err: Err.ok, config_num }
  }

  /** The slot's state according to the catalog. */
  stateIn(group: GroupId, slot: number): 'serving' | null {
    const catalog = this.#sources.catalog()
    return catalog !== null && groupOfSlot(catalog, slot) === group ? 'serving' : null
  }

  async #read(
    slot: number,
    shard: number,
    stored: readonly ByteString[],
  ): Promise<Record<string, string> | null> {
    const kv: Record<string, string> = {}
    const own = stored.filter((key) => keyOfStored(shard, key) !== null)
    for (let from = 0; from < own.length; from += KEYS_PER_READ) {
      const keys = own.slice(from, from + KEYS_PER_READ)
      const answer = await this.#ask(slot, ['mget', ...keys], null)
      if (errOf(answer) !== Err.ok || !('reply' in answer)) return null
      for (const [at, value] of (answer.reply as readonly (ByteString | null)[]).entries()) {
        const key = keyOfStored(shard, keys[at] as ByteString)
        if (value !== null && key !== null) kv[bytesToUtf8(key)] = bytesToUtf8(value)
      }
    }
    return kv
  }

  #ask(slot: number, args: readonly ByteString[], session: DedupTag | null): Promise<Answer> {
    const { router, catalog } = this.#sources
    const [keys, known] = [router(), catalog()]
    const group: GroupId | null = known === null ? null : groupOfSlot(known, slot)
    if (keys === null || group === null) return Promise.resolve({ failure: { kind: 'noLeader' } })
    const bytes = args.reduce((sum, { length }) => sum + length, COMMAND_OVERHEAD_BYTES)
    const isWrite = session !== null
    const command: KvCommand = { kind: 'client', args, session }
    return new Promise((resolve) => {
      keys.submit(
        { group, isWrite, command, bytes, lane: null, isTagged: isWrite },
        { reply: (reply) => resolve({ reply }), fail: (failure) => resolve({ failure }) },
      )
    })
  }
}

/** Sequences start at 1, and eRaft's command ids at 0. Null: out of range, which no eRaft client reaches. */
function sequenceOf({ command_id }: KeyRequest): number | null {
  const commandId = BigInt(command_id)
  return commandId >= 0n && commandId <= COMMAND_ID_MAX ? Number(commandId) + 1 : null
}

/** Each command acknowledges the replies to all earlier commands of its client. */
function sessionOf({ client_id }: KeyRequest, sequence: number, startedMs: number): DedupTag {
  return {
    id: sessionIdOf(client_id),
    startedMs,
    sequence,
    lowestUnacknowledged: sequence,
  }
}

/** 16 bytes, like the random session ids of gateways. */
function sessionIdOf(clientId: string): ByteString {
  const bytes = Buffer.alloc(8)
  bytes.writeBigInt64BE(BigInt(clientId))
  return `eRaft id${bufferToBytes(bytes)}`
}

function errOf(answer: Answer): string {
  if ('failure' in answer) return answer.failure.kind === 'noLeader' ? Err.wrongLeader : Err.timeout
  const { reply } = answer
  // On ErrWrongGroup the client queries the controller and retries.
  if (isOutOfScope(reply)) return Err.wrongGroup
  return isError(reply) ? errOfError(reply) : Err.ok
}

/** Maps SESSIONFORGOTTEN to OK: it means a late duplicate of an acknowledged command, for which no client waits. */
function errOfError({ text }: ErrorReply): string {
  return FORGOTTEN.test(text) ? Err.ok : text
}

function textOf(answer: Answer): string {
  return 'reply' in answer && typeof answer.reply === 'string' ? bytesToUtf8(answer.reply) : ''
}
