/** The XGROUP subcommands, and the lookups that all group commands share. */
import type { ByteString } from '../../../../base/bytes.ts'
import { type ErrorReply, error, OK, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { PART_ELEMENTS, type Parts } from '../../transactions/parts.ts'
import { integer } from '../aggregate/arguments.ts'
import { fail, guarded } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import type { Consumer, ConsumerGroup } from './consumer-group.ts'
import { increment, openStream, type Stream } from './stream.ts'
import { parseEdgeId, parseId } from './stream-ids.ts'

const BUSY_GROUP = error('BUSYGROUP Consumer Group name already exists')
const BAD_ENTRIES_READ = error('ERR value for ENTRIESREAD must be positive or -1')
const KEY_REQUIRED = error(
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM ' +
    'option to create an empty stream automatically.',
)
const CREATE_WORDS_MAX = 8

export function noSuchGroup({ key }: Stream, name: ByteString, context: string = ''): ErrorReply {
  return error(`NOGROUP No such key '${key.entry.key}' or consumer group '${name}'${context}`)
}

/** For XGROUP and XINFO, where the stream is known to exist. */
export function requireGroup({ groups, key }: Stream, name: ByteString): ConsumerGroup {
  return (
    groups.get(name) ??
    fail(error(`NOGROUP No such consumer group '${name}' for key name '${key.entry.key}'`))
  )
}

export function failSubcommand(args: Args): never {
  const container = (args[0].split('|')[0] as string).toUpperCase()
  fail(error(`ERR unknown subcommand or wrong number of arguments for '${args[1]}'. Try ${container} HELP.`))
}

/** Finds or creates a consumer and records that it was seen. */
export function touchConsumer({ key }: Stream, { consumers }: ConsumerGroup, name: ByteString): Consumer {
  const known = consumers.get(name)
  if (known === null) key.notify(['xgroup-createconsumer'])
  const consumer = known ?? consumers.create(name)
  consumer.seenMs = key.transaction.timeMs
  return consumer
}

function parseOptions(args: Args): { readonly mayCreate: boolean; readonly entriesRead: number | null } {
  let mayCreate = false
  let entriesRead = -1
  for (let at = 5; at < args.length; at++) {
    const option = args[at]?.toLowerCase()
    if (option === 'mkstream' && args[0] === 'xgroup|create') mayCreate = true
    else if (option === 'entriesread' && at + 1 < args.length) entriesRead = integer(args[++at] as ByteString)
    else failSubcommand(args)
    if (entriesRead < -1) fail(BAD_ENTRIES_READ)
  }
  return { mayCreate, entriesRead: entriesRead === -1 ? null : increment(0, entriesRead) }
}

function openExisting(transaction: KvTransaction, args: Args, mayCreate = false): Stream {
  const stream = openStream(transaction, args[2])
  return stream.exists || mayCreate ? stream : fail(KEY_REQUIRED)
}

export function createGroup(transaction: KvTransaction, args: Args): Reply {
  const { mayCreate, entriesRead } = parseOptions(args)
  const stream = openExisting(transaction, args, mayCreate)
  if (args.length > CREATE_WORDS_MAX) failSubcommand(args)
  const lastId = args[4] === '$' ? stream.lastId : parseId(args[4])
  if (stream.groups.get(args[3]) !== null) return BUSY_GROUP
  Object.assign(stream.groups.create(args[3]), { lastId, entriesRead })
  stream.save('xgroup-create')
  return OK
}

export function setGroupId(transaction: KvTransaction, args: Args): Reply {
  const { entriesRead } = parseOptions(args)
  const stream = openExisting(transaction, args)
  const group = requireGroup(stream, args[3])
  if (args.length !== 5 && args.length !== 7) failSubcommand(args)
  group.lastId = args[4] === '$' ? stream.lastId : parseEdgeId(args[4])
  group.entriesRead = entriesRead
  stream.save('xgroup-setid')
  return OK
}

export function destroyGroup(transaction: KvTransaction, args: Args): Reply {
  const stream = openExisting(transaction, args)
  const group = stream.groups.get(args[3])
  if (group === null) return 0
  group.clear()
  stream.groups.delete(args[3])
  stream.save('xgroup-destroy')
  return 1
}

export function createConsumer(transaction: KvTransaction, args: Args): Reply {
  const stream = openExisting(transaction, args)
  const { consumers } = requireGroup(stream, args[3])
  if (consumers.get(args[4]) !== null) return 0
  consumers.create(args[4])
  stream.save('xgroup-createconsumer')
  return 1
}

export function deleteConsumer(transaction: KvTransaction, args: Args): Reply {
  const stream = openExisting(transaction, args)
  const group = requireGroup(stream, args[3])
  const consumer = group.consumers.get(args[4])
  if (consumer === null) return 0
  const dropped = group.deleteConsumer(consumer)
  stream.save('xgroup-delconsumer')
  return dropped
}

/** Drops the consumer's pending entries in batches, and then deletes the consumer. */
export function* splitConsumerDeletion(words: readonly ByteString[]): Parts {
  const args = words as Args
  const releaseSome = guarded((transaction): Reply => {
    const stream = openExisting(transaction, args)
    const group = requireGroup(stream, args[3])
    const consumer = group.consumers.get(args[4])
    if (consumer === null || consumer.pending.count <= PART_ELEMENTS) return null
    group.releaseOldest(consumer, PART_ELEMENTS)
    stream.save()
    return PART_ELEMENTS
  })
  let dropped = 0
  while ((yield releaseSome) !== null) dropped += PART_ELEMENTS
  return dropped + ((yield guarded((transaction) => deleteConsumer(transaction, args))) as number)
}
