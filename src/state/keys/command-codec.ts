/**
 * The WAL encoding of the key-value state machine's commands.
 *
 *   command  := kind:u8 body
 *   1 client            args
 *   2 tagged client     length:varint=16 id startedMs:varint sequence:varint lowestUnacknowledged:varint args
 *   3 advanceTime
 *   4 expireDue         limit:varint
 *   5 collectGarbage    limit:varint
 *   6 expireSessions    limit:varint
 *   7 transaction       transaction
 *   8 tagged transaction   the tag as in 2, transaction
 *   9 clearSlots        limit:varint
 *   10 slot move step   see slots/slot-command-codec.ts
 *   11 shard            length:varint=10 id args
 *   12 tagged shard     the tag as in 2, length:varint=10 id args
 *   13 with value limit maxValueBytes:varint, then a command of kind 1, 2, 7 or 8 (version 2)
 *   14 requireVersion   version:varint (version 2)
 *   15 script result    slot:varint reply (reply-codec.ts), then a transaction of kind 7, 8, 13 or 20 (version 3)
 *   20 with databases   a command of kind 1, 2, 7, 8 or 13, then database:u8 for each watched key and command (version 3)
 *   21 with caller      args (user, address, ACL rules), then a command of kind 1, 2, 7, 8, 13 or 20 (version 3)
 *   22 atomic commit    slot:varint reusesTag:u8 shards:varint (length:varint=10 id args)*, then a transaction of kind
 *                       7, 8, 13 or 20 (version 4)
 *   23 extended commit  the JSON of `outbox` and `orderedSlots`, then a command of kind 22 without that byte (version 8)
 *   24 outbox step      the JSON of `slot` and `step` (version 8)
 *   25 recoverGroup     the JSON of the command (version 11)
 *   transaction := watches:varint (length:varint key revision:varint)* commands:varint args*
 *                  (more than 16,384 watches or commands: version 4)
 *   args     := count:varint (length:varint bytes)*
 *
 * Any other input throws `MalformedBytes`: a log entry that passed its checksum and still can't be decoded
 * was written by a newer build.
 */

import assert from 'node:assert/strict'
import { isBucketSlot } from '../../base/buckets.ts'
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { type ByteString, utf8ToBytes } from '../../base/bytes.ts'
import { SLOT_COUNT } from '../../base/ids.ts'
import { readJson } from '../../base/json/read-json.ts'
import { SHARD_ID_BYTES } from '../../base/shard.ts'
import type {
  AtomicPart,
  ClientCommand,
  DedupTag,
  KvCommand,
  ShardCommand,
  ShardStep,
  TransactionCommand,
  WatchedKey,
} from './command.ts'
import { DATABASE_COUNT } from './keyspace/databases.ts'
import type { OutboxCommand } from './outbox/outbox-command.ts'
import { SESSION_ID_BYTES } from './record-keys.ts'
import { decodeReply, encodeReply } from './reply-codec.ts'
import { RECOVER_GROUP_SHAPE, type RecoverGroup } from './slots/recover-group.ts'
import { decodeSlotCommand, encodeSlotCommand } from './slots/slot-command-codec.ts'
import { TRANSACTION_COMMANDS_MAX, WATCHED_KEYS_MAX } from './transactions/transaction-limits.ts'
import { VALUE_BYTES_MAX, valueLimitOf } from './value-limit.ts'

/** The maximum number of arguments in a command: the request limit, plus the two that `holdfast.of` adds. */
export const ARGUMENTS_MAX = 1_048_576 + 2

const CommandCode = {
  client: 1,
  tagged: 2,
  advanceTime: 3,
  expireDue: 4,
  collectGarbage: 5,
  expireSessions: 6,
  transaction: 7,
  taggedTransaction: 8,
  clearSlots: 9,
  slotStep: 10,
  shard: 11,
  taggedShard: 12,
  valueLimit: 13,
  requireVersion: 14,
  scriptResult: 15,
  databases: 20,
  caller: 21,
  atomic: 22,
  extendedAtomic: 23,
  outbox: 24,
  recoverGroup: 25,
} as const

/** Whether the command uses a database other than 0. */
function namesDatabases(command: ClientCommand | TransactionCommand): boolean {
  if (command.kind === 'client') return (command.database ?? 0) !== 0
  return command.databases !== undefined || command.watches.some(({ database = 0 }) => database !== 0)
}

export function encodeCommand(command: KvCommand, writer: ByteWriter): void {
  if (command.kind === 'transaction' && command.atomic !== undefined) {
    assert(command.script === undefined && command.caller === undefined, 'an atomic commit has no script')
    encodeAtomicPart(command.atomic, writer)
  }
  if (command.kind === 'transaction' && command.script !== undefined) {
    writer.u8(CommandCode.scriptResult)
    writer.varint(command.script.slot)
    encodeReply(command.script.reply, writer)
  }
  if ((command.kind === 'client' || command.kind === 'transaction') && command.caller !== undefined) {
    writer.u8(CommandCode.caller)
    encodeArguments([command.caller.user, command.caller.address, ...command.caller.rules], writer)
  }
  if ((command.kind !== 'client' && command.kind !== 'transaction') || !namesDatabases(command)) {
    encodeWithLimit(command, writer)
    return
  }
  writer.u8(CommandCode.databases)
  encodeWithLimit(command, writer)
  if (command.kind === 'client') {
    writer.u8(command.database ?? 0)
    return
  }
  for (const { database = 0 } of command.watches) writer.u8(database)
  for (const at of command.commands.keys()) writer.u8(command.databases?.[at] ?? 0)
}

function encodeAtomicPart(
  { slot, reusesTag, shards, outbox, orderedSlots }: AtomicPart,
  writer: ByteWriter,
): void {
  if (outbox === undefined && orderedSlots === undefined) writer.u8(CommandCode.atomic)
  else encodeJson(CommandCode.extendedAtomic, { outbox, orderedSlots }, writer)
  writer.varint(slot)
  writer.u8(Number(reusesTag))
  writer.varint(shards.length)
  for (const { shard, args } of shards) {
    writer.byteString(shard)
    encodeArguments(args, writer)
  }
}

function encodeJson(code: number, value: object, writer: ByteWriter): void {
  writer.u8(code)
  writer.byteString(utf8ToBytes(JSON.stringify(value)))
}

function encodeWithLimit(command: KvCommand, writer: ByteWriter): void {
  const maxValueBytes = valueLimitOf(command)
  if (maxValueBytes !== undefined) {
    writer.u8(CommandCode.valueLimit)
    writer.varint(maxValueBytes)
  }
  switch (command.kind) {
    case 'client':
      if (command.session === null) {
        writer.u8(CommandCode.client)
      } else {
        writer.u8(CommandCode.tagged)
        encodeTag(command.session, writer)
      }
      encodeArguments(command.args, writer)
      return
    case 'transaction':
      if (command.session === null) {
        writer.u8(CommandCode.transaction)
      } else {
        writer.u8(CommandCode.taggedTransaction)
        encodeTag(command.session, writer)
      }
      encodeTransaction(command, writer)
      return
    case 'shard':
      assert(command.shard.length === SHARD_ID_BYTES)
      if (command.session === null) {
        writer.u8(CommandCode.shard)
      } else {
        writer.u8(CommandCode.taggedShard)
        encodeTag(command.session, writer)
      }
      writer.byteString(command.shard)
      encodeArguments(command.args, writer)
      return
    case 'outbox':
      encodeJson(CommandCode.outbox, { slot: command.slot, step: command.step }, writer)
      return
    case 'recoverGroup':
      encodeJson(CommandCode.recoverGroup, command, writer)
      return
    case 'requireVersion':
      writer.u8(CommandCode.requireVersion)
      writer.varint(command.version)
      return
    case 'advanceTime':
      writer.u8(CommandCode.advanceTime)
      return
    case 'expireDue':
    case 'collectGarbage':
    case 'expireSessions':
    case 'clearSlots':
      assert(command.limit > 0, 'maintenance without a limit')
      writer.u8(CommandCode[command.kind])
      writer.varint(command.limit)
      return
    default:
      writer.u8(CommandCode.slotStep)
      encodeSlotCommand(command, writer)
  }
}

export function decodeCommand(reader: ByteReader): KvCommand {
  const code = reader.u8()
  if (code === CommandCode.caller) return decodeWithCaller(reader)
  if (code === CommandCode.atomic) return decodeAtomic(reader)
  if (code === CommandCode.extendedAtomic)
    return decodeAtomic(reader, readJson(reader) as Partial<AtomicPart>)
  if (code === CommandCode.outbox) return { ...(readJson(reader) as OutboxCommand), kind: 'outbox' }
  if (code !== CommandCode.scriptResult) return decodeWithDatabases(code, reader)
  const script = { slot: reader.varint(), reply: decodeReply(reader) }
  if (script.slot > SLOT_COUNT) throw new MalformedBytes(`script result in slot ${script.slot}`)
  const command = decodeWithDatabases(reader.u8(), reader)
  if (command.kind !== 'transaction') throw new MalformedBytes(`script result on a ${command.kind} command`)
  return { ...command, script }
}

function decodeAtomic(reader: ByteReader, extension?: Partial<AtomicPart>): KvCommand {
  const slot = reader.varint()
  const reusesTag = reader.u8()
  if ((slot >= SLOT_COUNT && !isBucketSlot(slot)) || reusesTag > 1)
    throw new MalformedBytes(`atomic commit in slot ${slot} with flags ${reusesTag}`)
  const shards: ShardStep[] = []
  for (let left = reader.varint(); left > 0; left--) {
    const { shard, args } = decodeShardCommand(reader, null)
    shards.push({ shard, args })
  }
  const command = decodeWithDatabases(reader.u8(), reader)
  if (command.kind !== 'transaction') throw new MalformedBytes(`atomic commit on a ${command.kind} command`)
  return { ...command, atomic: { slot, shards, reusesTag: reusesTag === 1, ...extension } }
}

function decodeWithCaller(reader: ByteReader): KvCommand {
  const [user = '', address, ...rules] = decodeArguments(reader)
  if (address === undefined) throw new MalformedBytes('caller without an address')
  const command = decodeWithDatabases(reader.u8(), reader)
  if (command.kind !== 'client' && command.kind !== 'transaction')
    throw new MalformedBytes(`caller on a ${command.kind} command`)
  return { ...command, caller: { user, address, rules } }
}

function decodeWithDatabases(code: number, reader: ByteReader): KvCommand {
  if (code !== CommandCode.databases) return decodeWithLimit(code, reader)
  const command = decodeWithLimit(reader.u8(), reader)
  if (command.kind === 'client') return { ...command, database: decodeDatabase(reader) }
  if (command.kind !== 'transaction') throw new MalformedBytes(`databases on a ${command.kind} command`)
  const watches = command.watches.map((watch) => ({ ...watch, database: decodeDatabase(reader) }))
  return { ...command, watches, databases: command.commands.map(() => decodeDatabase(reader)) }
}

function decodeDatabase(reader: ByteReader): number {
  const database = reader.u8()
  if (database >= DATABASE_COUNT) throw new MalformedBytes(`database ${database}`)
  return database
}

function decodeWithLimit(code: number, reader: ByteReader): KvCommand {
  if (code !== CommandCode.valueLimit) return decodeBody(code, reader)
  const maxValueBytes = reader.varint()
  if (maxValueBytes === 0 || maxValueBytes > VALUE_BYTES_MAX)
    throw new MalformedBytes(`value size limit of ${maxValueBytes} bytes`)
  const command = decodeBody(reader.u8(), reader)
  if (command.kind !== 'client' && command.kind !== 'transaction')
    throw new MalformedBytes(`value size limit on a ${command.kind} command`)
  return { ...command, maxValueBytes }
}

function decodeBody(code: number, reader: ByteReader): KvCommand {
  switch (code) {
    case CommandCode.recoverGroup:
      return readJson(reader, RECOVER_GROUP_SHAPE) as RecoverGroup
    case CommandCode.requireVersion:
      return { kind: 'requireVersion', version: reader.varint() }
    case CommandCode.client:
      return { kind: 'client', args: decodeArguments(reader), session: null }
    case CommandCode.tagged: {
      const session = decodeTag(reader)
      return { kind: 'client', args: decodeArguments(reader), session }
    }
    case CommandCode.transaction:
      return decodeTransaction(reader, null)
    case CommandCode.taggedTransaction:
      return decodeTransaction(reader, decodeTag(reader))
    case CommandCode.advanceTime:
      return { kind: 'advanceTime' }
    case CommandCode.expireDue:
      return { kind: 'expireDue', limit: decodeLimit(reader) }
    case CommandCode.collectGarbage:
      return { kind: 'collectGarbage', limit: decodeLimit(reader) }
    case CommandCode.clearSlots:
      return { kind: 'clearSlots', limit: decodeLimit(reader) }
    case CommandCode.slotStep:
      return decodeSlotCommand(reader)
    case CommandCode.shard:
      return decodeShardCommand(reader, null)
    case CommandCode.taggedShard:
      return decodeShardCommand(reader, decodeTag(reader))
    case CommandCode.expireSessions:
      return { kind: 'expireSessions', limit: decodeLimit(reader) }
    default:
      throw new MalformedBytes(`unknown command code ${code}`)
  }
}

function encodeTransaction({ watches, commands }: TransactionCommand, writer: ByteWriter): void {
  assert(watches.length <= WATCHED_KEYS_MAX && commands.length <= TRANSACTION_COMMANDS_MAX)
  writer.varint(watches.length)
  for (const { key, revision } of watches) {
    writer.byteString(key)
    writer.varint(revision)
  }
  writer.varint(commands.length)
  for (const args of commands) encodeArguments(args, writer)
}

function decodeTransaction(reader: ByteReader, session: DedupTag | null): TransactionCommand {
  const watchCount = reader.varint()
  if (watchCount > WATCHED_KEYS_MAX) throw new MalformedBytes(`transaction that watches ${watchCount} keys`)
  const watches: WatchedKey[] = []
  while (watches.length < watchCount) watches.push({ key: reader.byteString(), revision: reader.varint() })
  const count = reader.varint()
  if (count > TRANSACTION_COMMANDS_MAX) throw new MalformedBytes(`transaction of ${count} commands`)
  const commands: (readonly ByteString[])[] = []
  while (commands.length < count) commands.push(decodeArguments(reader))
  return { kind: 'transaction', watches, commands, session }
}

function decodeShardCommand(reader: ByteReader, session: DedupTag | null): ShardCommand {
  const shard = reader.byteString()
  if (shard.length !== SHARD_ID_BYTES) throw new MalformedBytes(`shard id of ${shard.length} bytes`)
  return { kind: 'shard', shard, args: decodeArguments(reader), session }
}

function encodeTag(tag: DedupTag, writer: ByteWriter): void {
  assert(tag.id.length === SESSION_ID_BYTES, 'a session id has 16 bytes')
  assert(tag.sequence >= 1 && tag.lowestUnacknowledged >= 1, 'sequences begin at 1')
  writer.byteString(tag.id)
  writer.varint(tag.startedMs)
  writer.varint(tag.sequence)
  writer.varint(tag.lowestUnacknowledged)
}

function decodeTag(reader: ByteReader): DedupTag {
  const id = reader.byteString()
  if (id.length !== SESSION_ID_BYTES) throw new MalformedBytes(`session id of ${id.length} bytes`)
  const startedMs = reader.varint()
  const sequence = reader.varint()
  const lowestUnacknowledged = reader.varint()
  if (sequence === 0 || lowestUnacknowledged === 0) throw new MalformedBytes('sequence 0 of a session')
  return { id, startedMs, sequence, lowestUnacknowledged }
}

function encodeArguments(args: readonly ByteString[], writer: ByteWriter): void {
  assert(args.length > 0 && args.length <= ARGUMENTS_MAX)
  writer.varint(args.length)
  for (let index = 0; index < args.length; index++) writer.byteString(args[index] as ByteString)
}

function decodeArguments(reader: ByteReader): readonly ByteString[] {
  const count = reader.varint()
  if (count === 0 || count > ARGUMENTS_MAX) throw new MalformedBytes(`command of ${count} arguments`)
  const args: ByteString[] = []
  for (let index = 0; index < count; index++) args.push(reader.byteString())
  return args
}

function decodeLimit(reader: ByteReader): number {
  const limit = reader.varint()
  if (limit === 0) throw new MalformedBytes('maintenance without a limit')
  return limit
}
