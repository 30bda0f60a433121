/** The elements of a queue's trees. The format is in docs/internals/formats/queues.md. */
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, readU64, u32Bytes, u64Bytes } from '../../record-keys.ts'
import { pack, packOne, unpack } from '../aggregate/packing.ts'
import type { JobId } from './job-ids.ts'
import { INT32_MAX } from './queue-limits.ts'

const ID_BYTES = 8
/** IDs and the positions of ready jobs count microseconds of logical time. */
export const POSITIONS_PER_MS = 1_000

/** Saturates in the year 2223, so that positions stay safe integers whatever the clock says. */
export function positionAt(timeMs: number): number {
  return Math.min(timeMs * POSITIONS_PER_MS, 8e15)
}

/** The first byte of an index entry. Every job has one entry in the section of its state. */
export const Section = {
  /** Ready jobs without a group. */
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
  /** Ready jobs, by group. */
  grouped: '\x0a',
  /** Final jobs whose batches have not finished. */
  final: '\x0b',
  /** The groups that have a ready or leased job. */
  group: '\x0c',
  /** The groups that may start a job, in the order of their turns. */
  turn: '\x0d',
  /** The recent starts, for the rate limit. */
  start: '\x0e',
} as const
export type Section = (typeof Section)[keyof typeof Section]

export const JobFlag = {
  /** The lease comes from QLEASE, so it gets a grace period after an outage. */
  allowsGrace: 1,
  inGrace: 2,
  /** The worker must send QSTART before it runs the job, so an expiry until then returns the attempt. */
  unstarted: 4,
  /** The job may have crashed its worker, and runs alone next. */
  suspect: 8,
  /** QSTART has counted the suspect's start towards the rate limit. */
  reserved: 16,
} as const

export const BATCH_COUNTS = ['total', 'completed', 'failed', 'removed'] as const
export type BatchCounts = Record<(typeof BATCH_COUNTS)[number], number>

export function batchCountsOf([
  total = 0,
  completed = 0,
  failed = 0,
  removed = 0,
]: readonly number[]): BatchCounts {
  return { total, completed, failed, removed }
}

export type StoredJob = JobId & {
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
  /** Bits of `JobFlag`. */
  flags: number
  readonly group: ByteString
  /** The final job of this job's batch, or 0. */
  readonly finalId: number
  /** Only in a final job. */
  readonly batch: BatchCounts | null
}

/** Omits trailing empty items, so that an element without them has the format of cluster version 5. */
function packOptional(items: readonly ByteString[]): ByteString {
  return pack(items.slice(0, items.findLastIndex((item) => item !== '') + 1))
}

function optionalU64(value: number): ByteString {
  return value === 0 ? '' : u64Bytes(value)
}

function numberOf(item: ByteString = ''): number {
  return item === '' ? 0 : readU64(item, 0)
}

export function encodeJob(job: StoredJob): ByteString {
  const times = u64Bytes(job.position) + u64Bytes(job.token) + u64Bytes(job.runAtMs)
  const counts = u32Bytes(job.attempt) + u32Bytes(job.maxAttempts) + rankOf(job) + u32Bytes(job.dataBytes)
  const { flags, batch } = job
  const optional = packOptional([
    optionalU64(job.idSuffix),
    flags === 0 ? '' : String.fromCharCode(flags),
    job.group,
    optionalU64(job.finalId),
    batch === null ? '' : BATCH_COUNTS.map((name) => u32Bytes(batch[name])).join(''),
  ])
  return (
    u64Bytes(job.id) +
    job.section +
    times +
    counts +
    pack([job.dedupeKey, job.orderKey, job.error]) +
    optional
  )
}

export function parseJob(element: ByteString): StoredJob {
  const [dedupeKey = '', orderKey = '', error = '', idSuffix, flags, group = '', finalId, batch] = unpack(
    element,
    49,
  )
  return {
    id: readU64(element, 0),
    idSuffix: numberOf(idSuffix),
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
    flags: flags ? flags.charCodeAt(0) : 0,
    group,
    finalId: numberOf(finalId),
    batch: batch ? batchCountsOf(BATCH_COUNTS.map((_, at) => readU32(batch, 4 * at))) : null,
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
  if (section === Section.grouped)
    return named(section, job.group) + rankOf(job) + u64Bytes(position) + u64Bytes(id)
  return (section === Section.ready ? section + rankOf(job) : section) + u64Bytes(position) + u64Bytes(id)
}

export function readySectionOf({ group }: StoredJob): Section {
  return group === '' ? Section.ready : Section.grouped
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
  /** The clock offset with which `nextMs` was converted to logical time. */
  readonly clockOffsetMs: number
  /** Only workers interpret the pattern and the time zone: time zone data must not decide the result of a command. */
  readonly cron: ByteString
  readonly timeZone: ByteString
  /** The packed names and values of the options of its jobs. */
  readonly options: ByteString
  /** The jobs of the two latest ticks, or 0. No other job of the schedule is unfinished, unless a user has retried it. */
  readonly lastId: number
  readonly previousId: number
}

export function encodeSchedule(schedule: StoredSchedule): ByteString {
  const { name, revision, nextMs, cron, timeZone, options, lastId, previousId, clockOffsetMs } = schedule
  const optional = packOptional([options, ...[lastId, previousId, clockOffsetMs].map(optionalU64)])
  return Section.schedule + pack([name, u64Bytes(revision) + u64Bytes(nextMs), cron, timeZone]) + optional
}

export function parseSchedule(entry: ByteString): StoredSchedule {
  const [name = '', numbers = '', cron = '', timeZone = '', options = '', ...optional] = unpack(entry, 1)
  const [last, previous, offset] = optional
  const [revision, nextMs] = [readU64(numbers, 0), readU64(numbers, 8)]
  return {
    name,
    revision,
    nextMs,
    cron,
    timeZone,
    options,
    lastId: numberOf(last),
    previousId: numberOf(previous),
    clockOffsetMs: numberOf(offset),
  }
}

/** The key of a schedule's data in the payload tree. No job has the ID 0. */
export function scheduleDataKey(name: ByteString): ByteString {
  return u64Bytes(0) + packOne(name)
}

/** The names of the settings in QCONFIGURE and QSTATS. 0 turns a setting off. */
export const SETTINGS = ['paused', 'concurrency', 'group-concurrency', 'rate-max', 'rate-ms'] as const
const CONTROLS = [...SETTINGS, 'ungroupedTurn', 'lastFinalId'] as const

/** The settings, the turn of the jobs without a group, and the final job that was added last. */
export type Controls = Record<(typeof CONTROLS)[number], number>

export function encodeControls(controls: Controls): ByteString {
  return packOptional(CONTROLS.map((name) => optionalU64(controls[name])))
}

export function parseControls(items: readonly ByteString[]): Controls {
  const controls = {} as Controls
  for (const [at, name] of CONTROLS.entries()) controls[name] = numberOf(items[at])
  return controls
}
