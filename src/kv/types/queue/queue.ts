/**
 * A queue that is open for the duration of one command, and the state transitions of its jobs.
 *
 * Invariants: every job has one payload and one index entry for its state. Among the unfinished jobs of an order key, exactly
 * one is not blocked. Nothing is written before `save`, so a command can fail or miss the cache at any earlier point.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { ValueType } from '../../record.ts'
import { readU64, u64Bytes } from '../../record-keys.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { mapTogether } from '../aggregate/control-flow.ts'
import { pack, unpack } from '../aggregate/packing.ts'
import { Pages } from '../aggregate/pages.ts'
import { type RankRange, Tree } from '../aggregate/tree.ts'
import {
  encodeJob,
  idOfEntry,
  indexEntryOf,
  named,
  parseJob,
  positionAt,
  Section,
  type StoredJob,
} from './queue-records.ts'

const COUNTERS_BYTES = 16
const DEFAULT_MAX_ATTEMPTS = 20

export type NewJob = Partial<StoredJob> & { readonly data: ByteString }

export class JobQueue {
  readonly transaction: KvTransaction
  /** Separate from `jobs`, so that a change of state does not rewrite the data. */
  readonly payloads: Tree
  readonly jobs: Tree
  readonly index: Tree
  completed: number
  /** The highest ID or position assigned. */
  #lastPosition: number
  readonly #pages: Pages

  constructor(transaction: KvTransaction, entry: KeyEntry) {
    const pages = new Pages(new AggregateKey(transaction, entry, ValueType.queue))
    const { body } = pages
    const [payloads = null, jobs = null, index = null] = body === null ? [] : unpack(body, COUNTERS_BYTES)
    this.transaction = transaction
    this.#pages = pages
    this.payloads = new Tree(pages, payloads, 'ordered')
    this.jobs = new Tree(pages, jobs, 'ordered')
    this.index = new Tree(pages, index, 'ordered')
    this.#lastPosition = body === null ? 0 : readU64(body, 0)
    this.completed = body === null ? 0 : readU64(body, 8)
  }

  job(id: number): StoredJob | null {
    const element = this.jobs.find(u64Bytes(id))
    return element === null ? null : parseJob(element)
  }

  /** The jobs of a range of the index. */
  jobsIn({ from, to }: RankRange): StoredJob[] {
    return mapTogether(this.transaction, this.index.slice(from, to), (entry) => this.#jobOf(entry))
  }

  /** `key`: an encoded ID, or a `scheduleDataKey`. */
  data(key: ByteString): ByteString {
    return (this.payloads.find(key) ?? assert.fail('a payload is missing')).slice(key.length)
  }

  /** The first `limit` entries of a section. In a section that is sorted by time, `untilMs` excludes the later ones. */
  range(section: Section, limit: number = Number.POSITIVE_INFINITY, untilMs?: number): RankRange {
    const from = this.index.rankOf(section)
    const end =
      untilMs === undefined ? String.fromCharCode(section.charCodeAt(0) + 1) : section + u64Bytes(untilMs + 1)
    return { from, to: Math.min(from + limit, this.index.rankOf(end)) }
  }

  /** The first index entry with a prefix. */
  first(prefix: ByteString): ByteString | null {
    const rank = this.index.rankOf(prefix)
    const entry = rank < this.index.count ? this.index.at(rank) : ''
    return entry.startsWith(prefix) ? entry : null
  }

  /** The earliest time at which a claim has work to do: 0 if a job is ready, null if never. */
  nextMs(): number | null {
    return this.first(Section.ready) === null ? this.nextDueMs() : 0
  }

  /** The earliest end of a delay or a lease, or tick of a schedule. */
  nextDueMs(): number | null {
    const times = [Section.delayed, Section.leased, Section.tick].flatMap((section) => {
      const entry = this.first(section)
      return entry === null ? [] : [readU64(entry, 1)]
    })
    return times.length === 0 ? null : Math.min(...times)
  }

  /** Returns the ID of the new job, or of the job that has absorbed the data. */
  add(given: NewJob): number {
    const { data, dedupeKey = '', orderKey = '' } = given
    const duplicate = dedupeKey === '' ? null : this.index.find(named(Section.dedupe, dedupeKey))
    if (duplicate !== null) return this.#replaceData(this.#jobOf(duplicate), data)
    const id = given.id ?? this.#nextPosition()
    this.#lastPosition = Math.max(this.#lastPosition, id)
    const job: StoredJob = {
      id,
      section: Section.failed,
      position: this.transaction.timeMs,
      token: 0,
      runAtMs: given.runAtMs ?? this.transaction.timeMs,
      attempt: given.attempt ?? 0,
      maxAttempts: given.maxAttempts ?? DEFAULT_MAX_ATTEMPTS,
      priority: given.priority ?? 0,
      dataBytes: data.length,
      dedupeKey,
      orderKey,
      error: given.error ?? '',
    }
    if (given.section !== Section.failed)
      [job.section, job.position] = this.#acquireOrderKey(job) ? this.#placeOf(job, id) : [Section.blocked, 0]
    if (dedupeKey !== '') this.index.add(named(Section.dedupe, dedupeKey) + u64Bytes(id))
    this.payloads.add(u64Bytes(id) + data)
    this.jobs.add(encodeJob(job))
    this.index.add(indexEntryOf(job))
    return id
  }

  /** Also stores the job's other changed fields. */
  move(job: StoredJob, section: Section, position: number): void {
    this.index.removeKey(indexEntryOf(job))
    job.section = section
    job.position = position
    this.index.add(indexEntryOf(job))
    this.#store(job)
  }

  lease(job: StoredJob, token: number, untilMs: number): void {
    this.#releaseDedupeKey(job)
    job.attempt += 1
    job.token = token
    this.move(job, Section.leased, untilMs)
  }

  /** Delays a job that holds its order key until `runAtMs`, or puts it at the back of the queue. */
  requeue(job: StoredJob): void {
    this.move(job, ...this.#placeOf(job, this.#nextPosition()))
  }

  fail(job: StoredJob): void {
    this.#releaseOrderKey(job)
    this.move(job, Section.failed, this.transaction.timeMs)
  }

  /** Gives a failed job all its attempts again. */
  retry(job: StoredJob): void {
    job.attempt = 0
    job.runAtMs = this.transaction.timeMs
    if (this.#acquireOrderKey(job)) this.requeue(job)
    else this.move(job, Section.blocked, 0)
  }

  remove(job: StoredJob): void {
    this.#releaseDedupeKey(job)
    this.#releaseOrderKey(job)
    this.index.removeKey(indexEntryOf(job))
    this.jobs.removeKey(u64Bytes(job.id))
    this.payloads.removeKey(u64Bytes(job.id))
  }

  /** Loads the pages that `add` needs for deduplication keys and order keys. */
  prefetchKeys(jobs: readonly NewJob[]): void {
    mapTogether(this.transaction, jobs, ({ dedupeKey, orderKey }) => {
      if (orderKey !== undefined)
        this.index.request([named(Section.order, orderKey), `${named(Section.blocked, orderKey)}\xff`])
      const duplicate = dedupeKey === undefined ? null : this.index.find(named(Section.dedupe, dedupeKey))
      if (duplicate !== null) this.payloads.request([u64Bytes(this.#jobOf(duplicate).id)])
    })
  }

  /** Loads the pages that `fail` and `remove` need for order keys, so that a batch does not run again for each job. */
  prefetchSuccessors(jobs: readonly StoredJob[]): void {
    const ordered = jobs.filter(({ orderKey }) => orderKey !== '')
    this.index.request(ordered.map(({ orderKey }) => named(Section.order, orderKey)))
    mapTogether(this.transaction, ordered, (job) => this.#successorOf(job))
  }

  save(event: string): void {
    const counters = u64Bytes(this.#lastPosition) + u64Bytes(this.completed)
    const roots = pack([this.payloads.encode(), this.jobs.encode(), this.index.encode()])
    this.#pages.save(this.jobs.count, counters + roots, [event])
  }

  /** Follows the logical time, so that a queue that was deleted or restored reuses no ID. */
  #nextPosition(): number {
    this.#lastPosition = Math.max(this.#lastPosition + 1, positionAt(this.transaction.timeMs))
    return this.#lastPosition
  }

  #placeOf({ runAtMs }: StoredJob, readyPosition: number): readonly [Section, number] {
    return runAtMs > this.transaction.timeMs ? [Section.delayed, runAtMs] : [Section.ready, readyPosition]
  }

  #jobOf(entry: ByteString): StoredJob {
    return this.job(idOfEntry(entry)) ?? assert.fail('the index of a queue names a missing job')
  }

  #store(job: StoredJob): void {
    this.jobs.replace(this.jobs.rankOf(u64Bytes(job.id)), encodeJob(job))
  }

  #replaceData(job: StoredJob, data: ByteString): number {
    this.payloads.replace(this.payloads.rankOf(u64Bytes(job.id)), u64Bytes(job.id) + data)
    job.dataBytes = data.length
    this.#store(job)
    return job.id
  }

  #releaseDedupeKey(job: StoredJob): void {
    if (job.dedupeKey !== '') this.index.removeKey(named(Section.dedupe, job.dedupeKey))
    job.dedupeKey = ''
  }

  /** False if another job holds the key. */
  #acquireOrderKey({ orderKey }: StoredJob): boolean {
    if (orderKey === '') return true
    if (this.index.find(named(Section.order, orderKey)) !== null) return false
    this.index.add(named(Section.order, orderKey))
    return true
  }

  #releaseOrderKey(job: StoredJob): void {
    if (job.orderKey === '' || job.section === Section.blocked || job.section === Section.failed) return
    const successor = this.#successorOf(job)
    if (successor === null) this.index.removeKey(named(Section.order, job.orderKey))
    else this.requeue(successor)
  }

  #successorOf({ orderKey }: StoredJob): StoredJob | null {
    const entry = this.first(named(Section.blocked, orderKey))
    return entry === null ? null : this.#jobOf(entry)
  }
}

export function openQueue(transaction: KvTransaction, key: ByteString): JobQueue {
  return new JobQueue(transaction, openKey(transaction, key))
}
