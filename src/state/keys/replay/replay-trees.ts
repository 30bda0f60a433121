/** The commands that recreate an aggregate from its key record and, for a list, stream or queue, its pages. Pure. */

import type { ByteString } from '../../../base/bytes.ts'
import { type HasClockOffset, toWallMs } from '../../../base/clock-offset.ts'
import { formatDouble } from '../../../base/display/format-double.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { COMMAND_READ_BYTES_MAX, type MachineView } from '../../../base/machine.ts'
import { NO_EXPIRY, recordType, ValueType } from '../record.ts'
import { u64Bytes } from '../record-keys.ts'
import { KvTransaction } from '../transaction.ts'
import { unpack } from '../types/aggregate/packing.ts'
import type { Tree } from '../types/aggregate/tree.ts'
import { hashOf } from '../types/hash/hashes.ts'
import { List } from '../types/list/list.ts'
import { formatId as formatJobId } from '../types/queue/job-ids.ts'
import { JobQueue } from '../types/queue/queue.ts'
import {
  BATCH_COUNTS,
  parseJob,
  parseSchedule,
  SETTINGS,
  Section,
  scheduleDataKey,
} from '../types/queue/queue-records.ts'
import { nameOf, setOf } from '../types/set/sets.ts'
import { scoreOf } from '../types/sorted-set/scores.ts'
import { SortedSet } from '../types/sorted-set/sorted-set.ts'
import { type ConsumerGroup, parsePending } from '../types/stream/consumer-group.ts'
import { fieldsOf, Stream } from '../types/stream/stream.ts'
import { formatId } from '../types/stream/stream-ids.ts'
import { VALUE_BYTES_MAX } from '../value-limit.ts'

export type Command = readonly ByteString[]
export type StoredKey = { readonly name: ByteString; readonly database: number }

const BATCH_ELEMENTS = 1_000
const BATCH_BYTES = 1024 * 1024
const LIMITS = { maxValueBytes: VALUE_BYTES_MAX, readBytesMax: COMMAND_READ_BYTES_MAX, batchBytesMax: 0 }
/** Time 0, so that no key has expired. */
const CONTEXT = { timeMs: 0, seed: 0, machineVersion: FEATURE_VERSIONS.aggregates, scope: '' }

/** `records`: the key record and all pages. `key`: the new name. */
export function replayAggregate(
  records: ReadonlyMap<ByteString, ByteString>,
  stored: StoredKey,
  key: ByteString,
  offset: HasClockOffset,
): Command[] {
  const view: MachineView = { get: (recordKey) => records.get(recordKey) ?? null, range: () => undefined }
  const transaction = new KvTransaction(view, { ...CONTEXT, ...offset }, 0, LIMITS)
  const entry = transaction.open(stored.name, stored.database)
  if (entry === undefined || entry.live === null) throw new Error('the key record is missing')
  switch (recordType(entry.live)) {
    case ValueType.hash: {
      const hash = hashOf(transaction, entry)
      const members = hash.entries()
      const expiries = members.flatMap(([field]) => expireField(key, field, hash.expiryOf(field), offset))
      return [['HSET', key, ...members.flat()], ...expiries]
    }
    case ValueType.set:
      return [['SADD', key, ...setOf(transaction, entry).entries().map(nameOf)]]
    case ValueType.sortedSet: {
      const members = new SortedSet(transaction, entry).entries()
      return [['ZADD', key, ...members.flatMap(([member, score]) => [formatDouble(scoreOf(score)), member])]]
    }
    case ValueType.list:
      return replayList(new List(transaction, entry), key)
    case ValueType.stream:
      return replayStream(new Stream(transaction, entry), key)
    case ValueType.queue:
      return replayQueue(new JobQueue(transaction, entry), key)
    case ValueType.string:
      throw new Error('a string is not an aggregate')
  }
}

export function expireField(
  key: ByteString,
  field: ByteString,
  expireMs: number,
  offset: HasClockOffset,
): Command[] {
  return expireMs === NO_EXPIRY
    ? []
    : [['HPEXPIREAT', key, String(toWallMs(expireMs, offset)), 'FIELDS', '1', field]]
}

function* elementsOf(tree: Tree): Generator<ByteString, void> {
  for (let at = 0; at < tree.count; at += BATCH_ELEMENTS)
    yield* tree.slice(at, Math.min(tree.count, at + BATCH_ELEMENTS))
}

function replayList({ elements }: List, key: ByteString): Command[] {
  const commands: ByteString[][] = []
  let bytes = 0
  for (const element of elementsOf(elements)) {
    const last = commands.at(-1)
    bytes += element.length
    if (last !== undefined && last.length < BATCH_ELEMENTS && bytes <= BATCH_BYTES) last.push(element)
    else {
      commands.push(['RPUSH', key, element])
      bytes = element.length
    }
  }
  return commands
}

/** A pending entry that was deleted from the stream cannot be claimed, so it is no longer pending after the replay. */
function replayStream(stream: Stream, key: ByteString): Command[] {
  const entries = Array.from(elementsOf(stream.entries), (entry) => [
    'XADD',
    key,
    formatId(entry),
    ...fieldsOf(entry),
  ])
  const counters = [
    'ENTRIESADDED',
    String(stream.entriesAdded),
    'MAXDELETEDID',
    formatId(stream.maxDeletedId),
  ]
  return [
    ...(entries.length > 0 ? entries : [['XADD', key, 'MAXLEN', '0', '0-1', '', '']]),
    ['XSETID', key, formatId(stream.lastId), ...counters],
    ...stream.groups.all().flatMap((group) => replayGroup(group, key, stream.key.transaction)),
  ]
}

function replayGroup(
  { name, lastId, entriesRead, consumers, pending }: ConsumerGroup,
  key: ByteString,
  offset: HasClockOffset,
): Command[] {
  return [
    ['XGROUP', 'CREATE', key, name, formatId(lastId), 'ENTRIESREAD', String(entriesRead ?? -1)],
    ...consumers.all().map((consumer) => ['XGROUP', 'CREATECONSUMER', key, name, consumer.name]),
    ...Array.from(elementsOf(pending), (element) => {
      const { id, consumer, deliveredMs, deliveries } = parsePending(element)
      const options = [
        'TIME',
        String(toWallMs(deliveredMs, offset)),
        'RETRYCOUNT',
        String(deliveries),
        'FORCE',
        'JUSTID',
      ]
      return ['XCLAIM', key, name, consumer, '0', formatId(id), ...options]
    }),
  ]
}

/** Jobs keep their IDs. An active job becomes waiting and gets its attempt back, and the count of completed jobs restarts. */
function replayQueue(queue: JobQueue, key: ByteString): Command[] {
  const commands = Array.from(elementsOf(queue.jobs), (element) => {
    const job = parseJob(element)
    const { section, runAtMs, priority, maxAttempts, attempt, error, dedupeKey, orderKey, batch } = job
    const membership = [
      job.group === '' ? [] : ['GROUP', job.group],
      job.finalId === 0 ? [] : ['FINAL', job.finalId],
      batch === null ? [] : ['BATCH', BATCH_COUNTS.map((name) => batch[name]).join()],
    ].flat()
    const command = job.idSuffix === 0 && membership.length === 0 ? 'HOLDFAST.QADD' : 'HOLDFAST.QENQUEUE'
    return [
      [
        command,
        key,
        queue.data(u64Bytes(job.id)),
        'ID',
        formatJobId(job),
        'AT',
        toWallMs(runAtMs, queue.transaction),
        'PRIORITY',
        priority,
      ],
      membership,
      ['ATTEMPTS', maxAttempts, 'USED', section === Section.leased ? attempt - 1 : attempt],
      [section === Section.failed ? 'FAILED' : 'ERROR', error],
      dedupeKey === '' ? [] : ['DEDUPE', dedupeKey],
      orderKey === '' ? [] : ['ORDER', orderKey],
    ].flatMap((words) => words.map(String))
  })
  const settings = SETTINGS.flatMap((name) =>
    queue.controls[name] === 0 ? [] : [name, String(queue.controls[name])],
  )
  if (settings.length > 0) commands.unshift(['HOLDFAST.QCONFIGURE', key, ...settings])
  const { from, to } = queue.index.range(Section.schedule)
  for (let rank = from; rank < to; rank++) {
    const { name, cron, timeZone, nextMs, options } = parseSchedule(queue.index.at(rank))
    const data = queue.data(scheduleDataKey(name))
    commands.push([
      'HOLDFAST.QSCHEDULE',
      key,
      name,
      cron,
      timeZone,
      String(toWallMs(nextMs, queue.transaction)),
      data,
      ...unpack(options),
    ])
  }
  return commands
}
