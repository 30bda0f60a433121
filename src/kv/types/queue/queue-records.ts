/** The elements of a queue's trees. The format is in docs/internals/formats/queues.md. */
import type { ByteString } from '../../../base/bytes.ts'
import { readU32, readU64, u32Bytes, u64Bytes } from '../../record-keys.ts'
import { pack, packOne, unpack } from '../aggregate/packing.ts'
import { INT32_MAX } from './queue-limits.ts'

const ID_BYTES = 8
/** IDs and the positions of ready jobs count microseconds of logical time. */
export const POSITIONS_PER_MS = 1_000

/** Saturates in the year 2223, so that positions stay safe integers whatever the clock says. */
export function positionAt(timeMs: number): number {
  return Math.min(timeMs * POSITIONS_PER_MS, 8e15)
}

/** The first byte of an index entry. Every job has one entry in one of the first five sections. */
export const Section = {
  ready: '\x01',
  delayed: '\x02',
  /** Jobs behind another job of their order key. */
  blocked: '\x03',
  leased: '\x04',
  failed: '\x05',
  /** The order keys that a ready, delayed or leased job holds. */
  order: '\x06',
  dedupe: '\x07',
  schedule: '\x08',
  /** The schedules by their next time. */
  tick: '\x09',
} as const
export type Section = (typeof Section)[keyof typeof Section]

export type StoredJob = {
  readonly id: number
  section: Section
  /** The sort key in the section: a position if ready, the due time if delayed, the end of the lease, or the time of failure. */
  position: number
  /** The fencing token of the latest claim. Valid only while the job is leased. */
  token: number
  runAtMs: number
  /** The attempts used, including a running one. */
  attempt: number
  readonly maxAttempts: number
  readonly priority: number
  dataBytes: number
  /** Empty if the job has none, or has started. */
  dedupeKey: ByteString
  readonly orderKey: ByteString
  error: ByteString
}

export function encodeJob(job: StoredJob): ByteString {
  const times = u64Bytes(job.position) + u64Bytes(job.token) + u64Bytes(job.runAtMs)
  const counts = u32Bytes(job.attempt) + u32Bytes(job.maxAttempts) + rankOf(job) + u32Bytes(job.dataBytes)
  return u64Bytes(job.id) + job.section + times + counts + pack([job.dedupeKey, job.orderKey, job.error])
}

export function parseJob(element: ByteString): StoredJob {
  const [dedupeKey = '', orderKey = '', error = ''] = unpack(element, 49)
  return {
    id: readU64(element, 0),
    section: element.charAt(8) as Section,
    position: readU64(element, 9),
    token: readU64(element, 17),
    runAtMs: readU64(element, 25),
    attempt: readU32(element, 33),
    maxAttempts: readU32(element, 37),
    priority: INT32_MAX - readU32(element, 41),
    dataBytes: readU32(element, 45),
    dedupeKey,
    orderKey,
    error,
  }
}

/** Sorts higher priorities first. */
function rankOf({ priority }: StoredJob): ByteString {
  return u32Bytes(INT32_MAX - priority)
}

/** The length of the section and the priority at the start of a ready job's index entry. */
export const READY_PREFIX_BYTES = 5

export function indexEntryOf(job: StoredJob): ByteString {
  const { section, position, id } = job
  if (section === Section.blocked) return named(section, job.orderKey) + u64Bytes(id)
  return (section === Section.ready ? section + rankOf(job) : section) + u64Bytes(position) + u64Bytes(id)
}

export function idOfEntry(entry: ByteString): number {
  return readU64(entry, entry.length - ID_BYTES)
}

/** The length prefix ensures that no name's key is a prefix of another's. */
export function named(section: Section, name: ByteString): ByteString {
  return section + packOne(name)
}

export type StoredSchedule = {
  readonly name: ByteString
  /** Changes with every update and every tick, so that only one worker fires a tick. */
  readonly revision: number
  readonly nextMs: number
  /** Only workers interpret the pattern and the time zone: time zone data must not decide the result of a command. */
  readonly cron: ByteString
  readonly timeZone: ByteString
}

export function encodeSchedule({ name, revision, nextMs, cron, timeZone }: StoredSchedule): ByteString {
  return Section.schedule + pack([name, u64Bytes(revision) + u64Bytes(nextMs), cron, timeZone])
}

export function parseSchedule(entry: ByteString): StoredSchedule {
  const [name = '', numbers = '', cron = '', timeZone = ''] = unpack(entry, 1)
  return { name, revision: readU64(numbers, 0), nextMs: readU64(numbers, 8), cron, timeZone }
}

/** The key of a schedule's data in the payload tree. No job has the ID 0. */
export function scheduleDataKey(name: ByteString): ByteString {
  return u64Bytes(0) + packOne(name)
}
