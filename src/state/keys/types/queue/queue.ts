/**
 * A queue that is open for the duration of one command, and the state transitions of its jobs.
 *
 * Invariants: every job has one payload and one index entry for its state. Among the unfinished jobs of an order key, exactly
 * one is not blocked. Nothing is written before `save`, so a command can fail or miss the cache at any earlier point.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { ValueType } from '../../record.ts'
import { jobCounterKey, readU64, u64Bytes } from '../../record-keys.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { loaded, mapTogether } from '../aggregate/control-flow.ts'
import { pack, unpack } from '../aggregate/packing.ts'
import { Pages } from '../aggregate/pages.ts'
import { type RankRange, Tree } from '../aggregate/tree.ts'
import { Dispatcher } from './dispatcher.ts'
import { alignId, formatId, ID_STEP, type JobId, parseId } from './job-ids.ts'
import { QueueIndex } from './queue-index.ts'
import { DEFAULT_MAX_ATTEMPTS } from './queue-limits.ts'
import {
  type BatchCounts,
  type Controls,
  encodeControls,
  encodeJob,
  idOfEntry,
  indexEntryOf,
  named,
  parseControls,
  parseJob,
  positionAt,
  readySectionOf,
  Section,
  type StoredJob,
} from './queue-records.ts'

const COUNTERS_BYTES = 16
const WITHOUT_ORDER_KEY: readonly Section[] = [Section.blocked, Section.failed, Section.final]
const QUEUED: readonly Section[] = [Section.ready, Section.grouped, Section.delayed, Section.blocked]

export type NewJob = Partial<StoredJob> & { readonly data: ByteString }

export class JobQueue {
  readonly transaction: KvTransaction
  /** Separate from `jobs`, so that a change of state does not rewrite the data. */
  readonly payloads: Tree
  readonly jobs: Tree
  readonly index: QueueIndex
  readonly controls: Controls
  readonly dispatcher: Dispatcher
  completed: number
  /** The highest ID or position assigned. */
  #lastPosition: number
  /** The new value of the slot's job counter, if this command has assigned an ID from it. */
  #lastSlotId: number | undefined
  readonly #pages: Pages

  constructor(transaction: KvTransaction, entry: KeyEntry) {
    const pages = new Pages(new AggregateKey(transaction, entry, ValueType.queue))
    const { body } = pages
    const [payloads = null, jobs = null, index = null, ...controls] =
      body === null ? [] : unpack(body, COUNTERS_BYTES)
    this.transaction = transaction
    this.#pages = pages
    this.payloads = new Tree(pages, payloads, 'ordered')
    this.jobs = new Tree(pages, jobs, 'ordered')
    this.index = new QueueIndex(pages, index, 'ordered')
    this.controls = parseControls(controls)
    this.dispatcher = new Dispatcher(this.index, this.controls, () => this.#nextPosition())
    this.#lastPosition = body === null ? 0 : readU64(body, 0)
    this.completed = body === null ? 0 : readU64(body, 8)
  }

  /** Below this cluster version, records and replies keep the format of version 5. */
  get hasControls(): boolean {
    return this.transaction.machineVersion >= FEATURE_VERSIONS.queueControls
  }

  get #hasBatchOrder(): boolean {
    return this.transaction.machineVersion >= FEATURE_VERSIONS.batchOrder
  }

  get lastPosition(): number {
    return this.#lastPosition
  }

  /** Also accepts an ID that a client has rounded to a double, which can carry into the position. */
  find(text: ByteString = ''): StoredJob | null {
    const { id, idSuffix } = parseId(text)
    if (idSuffix === 0) return this.job(id)
    for (const position of [id, id - ID_STEP, id + ID_STEP]) {
      const job = this.job(position)
      if (job?.id === id && job.idSuffix === idSuffix) return job
      if (String(Number(text)) !== text) return null
      if (job !== null && Number(formatId(job)) === Number(text)) return job
    }
    return null
  }

  jobOf(entry: ByteString): StoredJob {
    return this.job(idOfEntry(entry)) ?? assert.fail('the index of a queue names a missing job')
  }

  job(id: number): StoredJob | null {
    const element = this.jobs.find(u64Bytes(id))
    return element === null ? null : parseJob(element)
  }

  /** The jobs of a range of the index. */
  jobsIn({ from, to }: RankRange): StoredJob[] {
    return mapTogether(this.transaction, this.index.slice(from, to), (entry) => this.jobOf(entry))
  }

  /** `key`: an encoded ID, or a `scheduleDataKey`. */
  data(key: ByteString): ByteString {
    return (this.payloads.find(key) ?? assert.fail('a payload is missing')).slice(key.length)
  }

  /** The earliest wall time at which a claim has work to do: 0 if a job can start, null if never. */
  nextMs(): number | null {
    const startMs = this.dispatcher.nextStartMs(this.transaction.nowMs)
    if (startMs === 0) return 0
    const dueMs = this.nextDueMs()
    const nextMs = startMs === null ? dueMs : Math.min(startMs, dueMs ?? startMs)
    return nextMs === null ? null : toWallMs(nextMs, this.transaction)
  }

  /** The earliest end of a delay or a lease, or tick of a schedule. */
  nextDueMs(): number | null {
    const times = [Section.delayed, Section.leased, Section.tick].flatMap((section) => {
      const entry = this.index.first(section)
      return entry === null ? [] : [readU64(entry, 1)]
    })
    return times.length === 0 ? null : Math.min(...times)
  }

  /** Returns the new job, or the job that has absorbed the data. */
  add(given: NewJob): StoredJob {
    const { data, dedupeKey = '', orderKey = '' } = given
    const duplicate = dedupeKey === '' ? null : this.index.find(named(Section.dedupe, dedupeKey))
    if (duplicate !== null) return this.#replaceData(this.jobOf(duplicate), data)
    const { id, idSuffix } =
      given.id === undefined ? this.#nextId() : { id: given.id, idSuffix: given.idSuffix ?? 0 }
    this.#lastPosition = Math.max(this.#lastPosition, id)
    const job: StoredJob = {
      id,
      idSuffix,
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
      flags: 0,
      group: given.group ?? '',
      finalId: given.finalId ?? 0,
      batch: given.batch ?? null,
    }
    if (job.batch !== null) this.controls.lastFinalId = id
    const staysFailed = given.section === Section.failed && this.#hasBatchOrder
    if (awaitsBatch(job) && !staysFailed) [job.section, job.position] = [Section.final, 0]
    else if (given.section !== Section.failed)
      [job.section, job.position] = this.#acquireOrderKey(job) ? this.#placeOf(job, id) : [Section.blocked, 0]
    if (dedupeKey !== '') this.index.add(named(Section.dedupe, dedupeKey) + u64Bytes(id))
    this.payloads.add(u64Bytes(id) + data)
    this.jobs.add(encodeJob(job))
    this.index.add(indexEntryOf(job))
    this.#updateGroup(job, null, job.section)
    return job
  }

  /** Also stores the job's other changed fields. */
  move(job: StoredJob, section: Section, position: number): void {
    const before = job.section
    this.index.removeKey(indexEntryOf(job))
    job.section = section
    job.position = position
    this.index.add(indexEntryOf(job))
    this.#store(job)
    this.#updateGroup(job, before, section)
  }

  lease(job: StoredJob, token: number, untilMs: number): void {
    this.#releaseDedupeKey(job)
    job.attempt += 1
    job.token = token
    this.move(job, Section.leased, untilMs)
  }

  /**
   * Delays a job that holds its order key until `runAtMs`, or puts it at the back of the queue. A final job that has never been
   * leased takes the place of its batch instead.
   */
  requeue(job: StoredJob): void {
    if (awaitsBatch(job)) return this.#waitForBatch(job)
    const keepsPlace = job.batch !== null && job.token === 0 && this.#hasBatchOrder
    const position = keepsPlace ? Math.max(job.id, positionAt(job.runAtMs)) : this.#nextPosition()
    this.move(job, ...this.#placeOf(job, position))
  }

  /** Makes a job ready at the position of the end of its delay or lease. */
  promote(job: StoredJob): void {
    this.#refreshCounts(job)
    if (awaitsBatch(job)) this.#waitForBatch(job)
    else this.move(job, readySectionOf(job), positionAt(job.position))
  }

  fail(job: StoredJob): void {
    this.#refreshCounts(job)
    this.#finish(job, 'failed', () => this.move(job, Section.failed, this.transaction.timeMs))
  }

  /** Gives a failed job all its attempts again. */
  retry(job: StoredJob): void {
    job.attempt = 0
    job.runAtMs = this.transaction.timeMs
    this.#countInBatch(job, 'failed', -1)
    this.#admit(job)
  }

  remove(job: StoredJob, outcome: 'completed' | 'removed'): void {
    this.#releaseDedupeKey(job)
    this.#finish(job, outcome, () => {
      this.index.removeKey(indexEntryOf(job))
      this.jobs.removeKey(u64Bytes(job.id))
      this.payloads.removeKey(u64Bytes(job.id))
      this.#updateGroup(job, job.section, null)
    })
  }

  /** Loads the pages that `add` needs for deduplication keys, order keys and groups. */
  prefetchKeys(jobs: readonly NewJob[]): void {
    this.requestGroups(jobs)
    mapTogether(this.transaction, jobs, ({ dedupeKey, orderKey }) => {
      if (orderKey !== undefined)
        this.index.request([named(Section.order, orderKey), `${named(Section.blocked, orderKey)}\xff`])
      const duplicate = dedupeKey === undefined ? null : this.index.find(named(Section.dedupe, dedupeKey))
      if (duplicate !== null) this.payloads.request([u64Bytes(this.jobOf(duplicate).id)])
    })
  }

  /** Loads the pages that `fail` and `remove` need for other jobs, so that a batch does not run again for each job. */
  prefetchSuccessors(jobs: readonly StoredJob[]): void {
    this.requestGroups(jobs)
    this.jobs.request(jobs.filter(({ finalId }) => finalId !== 0).map(({ finalId }) => u64Bytes(finalId)))
    const ordered = jobs.filter(({ orderKey }) => orderKey !== '')
    this.index.request(ordered.map(({ orderKey }) => named(Section.order, orderKey)))
    mapTogether(this.transaction, ordered, (job) => this.#successorOf(job))
  }

  /** Requests the record of each job's group, and both ends of the group's ready jobs. */
  requestGroups(jobs: readonly Partial<StoredJob>[]): void {
    for (const group of new Set(jobs.map((job) => job.group))) {
      if (!group) continue
      const ready = named(Section.grouped, group)
      this.index.request([named(Section.group, group), ready, `${ready}\xff`])
    }
  }

  requestDedupeKeys(jobs: readonly StoredJob[]): void {
    this.index.request(
      jobs.flatMap(({ dedupeKey }) => (dedupeKey === '' ? [] : named(Section.dedupe, dedupeKey))),
    )
  }

  save(event: string): void {
    const counters = u64Bytes(this.#lastPosition) + u64Bytes(this.completed)
    const roots = pack([this.payloads.encode(), this.jobs.encode(), this.index.encode()])
    this.#pages.save(this.jobs.count, counters + roots + encodeControls(this.controls), [event])
    const { slot } = this.#pages.key.entry
    if (this.#lastSlotId !== undefined)
      this.transaction.write(slot, jobCounterKey(slot), `\0${u64Bytes(this.#lastSlotId)}`)
  }

  #nextId(): JobId {
    if (!this.hasControls) return { id: this.#nextPosition(), idSuffix: 0 }
    const { slot } = this.#pages.key.entry
    if (this.#lastSlotId === undefined) {
      const stored = loaded(this.transaction.get(jobCounterKey(slot)))
      this.#lastSlotId = stored === null ? 0 : readU64(stored, 1)
    }
    this.#lastSlotId = alignId(Math.max(this.#lastSlotId + 1, this.#nextPosition()))
    return { id: this.#lastSlotId, idSuffix: slot + 1 }
  }

  /** Follows the logical time, so that a queue that was deleted or restored reuses no ID. */
  #nextPosition(): number {
    this.#lastPosition = Math.max(this.#lastPosition + 1, positionAt(this.transaction.timeMs))
    return this.#lastPosition
  }

  #placeOf(job: StoredJob, readyPosition: number): readonly [Section, number] {
    const { runAtMs } = job
    return runAtMs > this.transaction.timeMs
      ? [Section.delayed, runAtMs]
      : [readySectionOf(job), readyPosition]
  }

  /** Queues a job that does not hold its order key. */
  #admit(job: StoredJob): void {
    if (awaitsBatch(job)) this.#waitForBatch(job)
    else if (this.#acquireOrderKey(job)) this.requeue(job)
    else this.move(job, Section.blocked, 0)
  }

  #waitForBatch(final: StoredJob): void {
    this.#releaseOrderKey(final)
    this.move(final, Section.final, 0)
  }

  /** Counts the outcome before it releases the order key, so that the final job gets the key ahead of later jobs. */
  #finish(job: StoredJob, outcome: keyof BatchCounts, leave: () => void): void {
    const counts = job.section !== Section.failed
    if (counts && this.#hasBatchOrder) this.#countInBatch(job, outcome, 1)
    this.#releaseOrderKey(job)
    leave()
    if (counts && !this.#hasBatchOrder) this.#countInBatch(job, outcome, 1)
  }

  /** A command that has read a final job may since have failed a job of its batch. */
  #refreshCounts({ id, batch }: StoredJob): void {
    if (batch !== null) Object.assign(batch, this.job(id)?.batch)
  }

  #updateGroup({ group }: StoredJob, from: Section | null, to: Section | null): void {
    if (group === '') return
    const addedLeases = Number(to === Section.leased) - Number(from === Section.leased)
    if (addedLeases !== 0 || from === Section.grouped || to === Section.grouped)
      this.dispatcher.updateGroup(group, addedLeases)
  }

  /** A retry reopens a finished batch. Its final job then waits again: at once, or when it is next queued if it is leased or failed. */
  #countInBatch({ finalId }: StoredJob, outcome: keyof BatchCounts, change: 1 | -1): void {
    const final = finalId === 0 ? null : this.job(finalId)
    if (final === null) return
    if (final.section !== Section.final && (final.batch === null || !this.#hasBatchOrder)) return
    const batch = final.batch ?? assert.fail('a final job has no counts')
    // The counts do not include a retry below cluster version 7.
    if (change > 0 && isFinished(batch)) return
    // A client can add a failed job to a batch without counting it.
    batch[outcome] = Math.max(0, batch[outcome] + change)
    if (final.section === Section.final && isFinished(batch)) this.#admit(final)
    else if (QUEUED.includes(final.section) && !isFinished(batch)) this.#waitForBatch(final)
    else this.#store(final)
  }

  #store(job: StoredJob): void {
    this.jobs.replace(this.jobs.rankOf(u64Bytes(job.id)), encodeJob(job))
  }

  #replaceData(job: StoredJob, data: ByteString): StoredJob {
    this.payloads.replace(this.payloads.rankOf(u64Bytes(job.id)), u64Bytes(job.id) + data)
    job.dataBytes = data.length
    this.#store(job)
    return job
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
    if (job.orderKey === '' || WITHOUT_ORDER_KEY.includes(job.section)) return
    const successor = this.#successorOf(job)
    if (successor === null) this.index.removeKey(named(Section.order, job.orderKey))
    else this.requeue(successor)
  }

  #successorOf({ orderKey }: StoredJob): StoredJob | null {
    const entry = this.index.first(named(Section.blocked, orderKey))
    return entry === null ? null : this.jobOf(entry)
  }
}

function isFinished({ total, completed, failed, removed }: BatchCounts): boolean {
  return completed + failed + removed >= total
}

function awaitsBatch({ batch }: StoredJob): boolean {
  return batch !== null && !isFinished(batch)
}

export function openQueue(transaction: KvTransaction, key: ByteString): JobQueue {
  return new JobQueue(transaction, openKey(transaction, key))
}
