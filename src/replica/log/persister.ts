/**
 * Appends Raft's hard state and entries to the WAL in order, and reports when they are durable.
 *
 * Failure model: after a WAL failure, unsynced records stay in memory and are appended to a new segment once
 * the WAL is reopened. Nothing that depends on them is acknowledged until then.
 */
import assert from 'node:assert/strict'
import type { GroupId } from '../../base/ids.ts'
import type { LogPosition } from '../../base/log-entry.ts'
import { encodeMembership } from '../../raft/membership-codec.ts'
import type { Ready, WrittenState } from '../../raft/raft.ts'
import type { LogCorruption, LogRecord, SharedLog } from '../../storage/log/shared-log.ts'

type Step = {
  readonly number: number
  readonly records: readonly LogRecord[]
  readonly onDurable: () => void
  isDurable: boolean
}

export class Persister {
  readonly #group: GroupId
  readonly #log: SharedLog
  readonly #onFailure: (error: Error) => void
  /** The pending appends, in order. The first is the oldest that is not yet durable or not yet reported as durable. */
  #steps: Step[] = []
  #lastNumber = 0
  #generation = 0
  #largestEntryBytes = 0
  #failure: Error | null = null

  constructor(group: GroupId, log: SharedLog, onFailure: (error: Error) => void) {
    this.#group = group
    this.#log = log
    this.#onFailure = onFailure
  }

  /** Why the WAL rejects appends at present. */
  get failure(): Error | null {
    return this.#failure
  }

  get hasFailed(): boolean {
    return this.#failure !== null
  }

  /** The number of the oldest write that is not durable, or null if all are. */
  get oldestWaiting(): number | null {
    return this.#steps[0]?.number ?? null
  }

  /** The size of the largest entry appended since the previous call. */
  takeLargestEntryBytes(): number {
    const bytes = this.#largestEntryBytes
    this.#largestEntryBytes = 0
    return bytes
  }

  /** `onDurable` callbacks run in call order, synchronously if there is nothing to write or wait for. */
  persist(ready: Ready, onDurable: () => void): void {
    for (const { payload } of ready.entries)
      this.#largestEntryBytes = Math.max(this.#largestEntryBytes, payload.length)
    this.#add(recordsOf(this.#group, ready), onDurable)
  }

  /** Records that this group's log now starts after `position`. */
  setBase(position: LogPosition, membership: Uint8Array): void {
    this.#add([{ kind: 'base', group: this.#group, position, membership, discardsTail: false }], () => {})
  }

  /** Records that the log repair is complete: the log again holds every entry that this replica may have acknowledged. */
  markRepaired(onDurable: () => void): void {
    this.#add([{ kind: 'repaired', group: this.#group }], onDurable)
  }

  /** Call after the WAL was reopened. Appends every record not known to be durable to the new segment. */
  resume(): void {
    assert(this.#failure !== null)
    this.#failure = null
    this.#generation += 1
    const steps = this.#steps
    this.#steps = []
    for (const step of steps) this.#add(step.records, step.onDurable)
  }

  /** Suspends appends until `restore`, as after a failed append. */
  hold(loss: Error): void {
    this.#failure ??= loss
  }

  /**
   * Like `resume`, for a WAL that lost durable records. `written` is the log in memory. It holds everything that this
   * replica ever acknowledged, and replaces all earlier appends. `corruption` is earlier corruption that peers have yet to
   * repair. It is recorded again, because its WAL record may have been lost too.
   */
  restore(written: WrittenState, corruption: LogCorruption | null): void {
    this.#failure = null
    this.#generation += 1
    const steps = this.#steps
    this.#steps = []
    this.#add([wholeOf(this.#group, written), verdictOf(this.#group, corruption)], () => {})
    for (const step of steps) this.#add([], step.onDurable)
  }

  /** Appends `written` as one record, after all earlier appends. Returns false if it may not be durable; there is no retry. */
  async rewrite(written: WrittenState): Promise<boolean> {
    return this.#failure === null && this.#appendOnce([wholeOf(this.#group, written)])
  }

  /**
   * Like `rewrite`, for a stopped replica, which is not notified when the WAL is reopened. The WAL failure that the replica
   * saw may be over, and the WAL may since have recorded corruption of its group. `corruption` is earlier corruption that
   * peers have yet to repair.
   */
  rewriteStopped(written: WrittenState, corruption: LogCorruption | null): Promise<boolean> {
    return this.#appendOnce([wholeOf(this.#group, written), verdictOf(this.#group, corruption)])
  }

  #appendOnce(records: readonly LogRecord[]): Promise<boolean> {
    return new Promise((resolve) => this.#log.append(records, (error) => resolve(error === undefined)))
  }

  #add(records: readonly LogRecord[], onDurable: () => void): void {
    this.#lastNumber += 1
    const step: Step = { number: this.#lastNumber, records, onDurable, isDurable: records.length === 0 }
    this.#steps.push(step)
    if (step.isDurable) {
      this.#report()
      return
    }
    if (this.#failure !== null) return
    const generation = this.#generation
    this.#log.append(records, (error) => {
      if (generation !== this.#generation) return
      if (error !== undefined) this.#fail(error)
      else this.#complete(step)
    })
  }

  #complete(step: Step): void {
    step.isDurable = true
    this.#report()
  }

  #report(): void {
    while (this.#steps[0]?.isDurable === true) (this.#steps.shift() as Step).onDurable()
  }

  #fail(error: Error): void {
    if (this.#failure !== null) return
    this.#failure = error
    this.#onFailure(error)
  }
}

function verdictOf(group: GroupId, corruption: LogCorruption | null): LogRecord {
  return corruption === null ? { kind: 'repaired', group } : { kind: 'damaged', group, corruption }
}

function wholeOf(group: GroupId, { membership, ...state }: WrittenState): LogRecord {
  return { kind: 'whole', group, membership: encodeMembership(membership), ...state }
}

function recordsOf(group: GroupId, ready: Ready): readonly LogRecord[] {
  const records: LogRecord[] = []
  if (ready.snapshot !== null) {
    const { position, membership } = ready.snapshot
    records.push({
      kind: 'base',
      group,
      position,
      membership: encodeMembership(membership),
      discardsTail: true,
    })
  }
  if (ready.entries.length > 0) records.push({ kind: 'entries', group, entries: ready.entries })
  if (ready.hardState !== null) records.push({ kind: 'hardState', group, hardState: ready.hardState })
  return records
}
