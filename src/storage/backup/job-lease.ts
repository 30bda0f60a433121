/**
 * The object `job` of a backup location: one at a time makes backups there, or removes them
 * (docs/internals/formats/backup.md).
 *
 * Whoever holds it must renew it, and stops when that fails: somebody else may have taken over. The store
 * decides between two who try at once, by the version they replace.
 */
import { Buffer } from 'node:buffer'
import { StorageError, storageError } from '../../base/errors.ts'
import type { Clock } from '../../env/clock.ts'
import type { ObjectStore, PutCondition } from '../../env/object-store.ts'
import type { Random } from '../../env/random.ts'
import { makeRunId } from './backup-name.ts'

const JOB = 'job'
const RENEW_MS = 60_000
/** Longer than any clock is off and any upload takes. */
const EXPIRY_MS = 10 * 60_000

/** A run that is being written. */
export type UnfinishedRun = { readonly group: number; readonly id: string }

type JobRecord = {
  readonly holder: string | null
  readonly token: string
  readonly runs: readonly UnfinishedRun[]
}

export type LeaseWorld = { readonly store: ObjectStore; readonly clock: Clock; readonly random: Random }

export class JobLease {
  readonly #world: LeaseWorld
  readonly #holder: string
  /** Of an attempt that has ended without finishing them. */
  readonly unfinished: readonly UnfinishedRun[]
  #version: string
  #runs: readonly UnfinishedRun[]
  #renewedMs: number

  private constructor(
    world: LeaseWorld,
    holder: string,
    taken: { version: string; runs: readonly UnfinishedRun[] },
  ) {
    this.#world = world
    this.#holder = holder
    this.#version = taken.version
    this.#runs = taken.runs
    this.unfinished = taken.runs
    this.#renewedMs = world.clock.monotonicMs()
  }

  /** Fails with `backupInProgress` while somebody else holds it. */
  static async take(world: LeaseWorld, holder: string): Promise<JobLease> {
    const { store, clock } = world
    const found = await store.head(JOB)
    const before = found === null ? null : decode(await store.get(JOB))
    if (found !== null && before !== null && before.holder !== null && before.holder !== holder) {
      const idleMs = clock.wallMs() - found.modifiedMs
      if (idleMs < EXPIRY_MS) throw inProgress(store, before.holder, idleMs)
    }
    // Somebody who only stood still may write to his runs once more: they are nobody's any more.
    const isEnded = before?.holder === null || before?.holder === holder
    const runs = isEnded ? (before?.runs ?? []) : []
    const condition: PutCondition =
      found === null ? { kind: 'ifAbsent' } : { kind: 'ifVersion', version: found.version }
    try {
      const version = await put(world, { holder, token: makeRunId(world.random), runs }, condition)
      return new JobLease(world, holder, { version, runs })
    } catch (error) {
      if (isTaken(error)) throw inProgress(store, 'another one', 0)
      throw error
    }
  }

  /** Names the runs that are written from now on. */
  async announce(runs: readonly UnfinishedRun[]): Promise<void> {
    this.#runs = runs
    await this.renew()
  }

  /** Fails with `backupInProgress` when somebody else has taken over. */
  async renew(): Promise<void> {
    await this.#replace(this.#holder)
    this.#renewedMs = this.#world.clock.monotonicMs()
  }

  async renewIfDue(): Promise<void> {
    if (this.#world.clock.monotonicMs() - this.#renewedMs >= RENEW_MS) await this.renew()
  }

  /** `unfinished`: who takes it next goes on with them. */
  async release(unfinished: readonly UnfinishedRun[]): Promise<void> {
    this.#runs = unfinished
    await this.#replace(null)
  }

  async #replace(holder: string | null): Promise<void> {
    const record = { holder, token: makeRunId(this.#world.random), runs: this.#runs }
    try {
      this.#version = await put(this.#world, record, { kind: 'ifVersion', version: this.#version })
    } catch (error) {
      if (isTaken(error)) throw inProgress(this.#world.store, 'another one', 0)
      throw error
    }
  }
}

/** An answer may have been lost: the token tells whose record is there. */
async function put({ store }: LeaseWorld, record: JobRecord, condition: PutCondition): Promise<string> {
  try {
    return (await store.put(JOB, Buffer.from(`${JSON.stringify(record)}\n`, 'utf8'), condition)).version
  } catch (error) {
    if (!isTaken(error) && !isUnknown(error)) throw error
    const found = await store.head(JOB)
    if (found === null) throw error
    if (decode(await store.get(JOB))?.token === record.token) return found.version
    // Of two who write at once a service may leave both without an answer.
    const isAsBefore = condition.kind === 'ifVersion' && condition.version === found.version
    if (isUnknown(error) && !isAsBefore) throw storageError('objectChanged', { cause: error })
    throw error
  }
}

function isTaken(error: unknown): boolean {
  return error instanceof StorageError && (error.name === 'objectExists' || error.name === 'objectChanged')
}

function isUnknown(error: unknown): boolean {
  return error instanceof StorageError && error.name === 'outcomeUnknown'
}

/** Null for what can't be read: it says nothing that is needed. */
function decode(bytes: Buffer): JobRecord | null {
  try {
    const record = JSON.parse(bytes.toString('utf8')) as JobRecord
    return Array.isArray(record.runs) ? record : null
  } catch {
    return null
  }
}

function inProgress(store: ObjectStore, holder: string, idleMs: number): StorageError {
  return storageError('backupInProgress', {
    message: `${holder} is creating or deleting backups in ${store.location}`,
    context: { location: store.location, holder, idleMs },
  })
}
