/**
 * An `ObjectStore` built from a service's driver and the guard of its endpoint.
 *
 * The guard retries calls, and `settle-write.ts` determines the outcome of writes whose responses were lost.
 */
import { Buffer } from 'node:buffer'
import { randomUUID } from 'node:crypto'
import type { ErrorName } from '../../base/errors/error-catalogue.ts'
import { StorageError, storageError } from '../../base/errors/errors.ts'
import type { Clock } from '../../env/clock.ts'
import {
  assertObjectName,
  type ByteRange,
  type ListPage,
  OBJECT_LIST_MAX,
  type ObjectInfo,
  type ObjectStore,
  type ObjectStoreAbilities,
  PROBE_PREFIX,
  type PutCondition,
} from '../../env/object-store.ts'
import type { TransferWindows } from '../../env/transfer-window.ts'
import type { Attempt, EndpointGuard, GuardedCall } from './endpoint-guard.ts'
import { assertPut, assertRange } from './object-arguments.ts'
import type { ObjectDriver, StoredObject } from './object-driver.ts'
import { probeObjectStore } from './probe-object-store.ts'
import { fromService } from './service-error.ts'
import { makeWriteId, outcomeUnknown, WriteSettlement } from './settle-write.ts'

/** Operations on one object, which may be missing. */
const OBJECT_READS: ReadonlySet<string> = new Set(['get', 'head'])

/**
 * Operations whose success proves that the bucket exists. Other operations may not contact the service, or may succeed
 * although the bucket is missing.
 */
const FINDS_BUCKET: ReadonlySet<string> = new Set(['get', 'list', 'put'])

/** Some services delete one object per request. A large delete must not fill the guard's queue, where other calls would wait behind it. */
const DELETES_AT_ONCE = 16

export type GuardedStoreOptions = {
  /** Used in messages. */
  readonly location: string
  /** Prepended to every name. Empty, or ends with `/`. */
  readonly prefix: string
  readonly driver: ObjectDriver
  readonly guard: EndpointGuard
  readonly clock: Clock
}

export function createGuardedStore(options: GuardedStoreOptions): ObjectStore {
  return new GuardedStore(options)
}

type Work<Result> = Attempt<Result>

class GuardedStore implements ObjectStore {
  readonly location: string
  readonly windows: TransferWindows
  readonly #prefix: string
  readonly #driver: ObjectDriver
  readonly #guard: EndpointGuard
  readonly #clock: Clock
  readonly #closing = new AbortController()
  /**
   * Services can report a missing object and a missing bucket with the same error. Once the bucket is known to exist, that
   * error means a missing object.
   */
  #isBucketConfirmed = false

  constructor({ location, prefix, driver, guard, clock }: GuardedStoreOptions) {
    this.location = location
    this.windows = guard.windows
    this.#prefix = prefix
    this.#driver = driver
    this.#guard = guard
    this.#clock = clock
  }

  async put(name: string, bytes: Uint8Array, condition?: PutCondition): Promise<ObjectInfo> {
    assertPut(name, bytes)
    // Copy, because an abandoned attempt may still be sending the bytes after the caller has reused them.
    const copy = Buffer.from(bytes)
    return this.#putOnce(name, copy, condition ?? null)
  }

  async get(name: string, range?: ByteRange): Promise<Buffer> {
    assertObjectName(name)
    if (range !== undefined) assertRange(range)
    // No service accepts an empty range, so read one byte to check that the object exists.
    const asked = range?.length === 0 ? { offset: range.offset, length: 1 } : (range ?? null)
    try {
      const bytes = await this.#call('get', name, (signal, onBytes) =>
        this.#driver.get(this.#prefix + name, asked, signal, onBytes),
      )
      return range?.length === 0 ? Buffer.alloc(0) : bytes
    } catch (error) {
      // A range past the end of the object is empty.
      if (range !== undefined && isNamed(error, 'valueOutOfRange')) return Buffer.alloc(0)
      // Some services report a missing bucket as a missing object. A listing fails only if the bucket is missing.
      if (isNamed(error, 'objectMissing') && !this.#isBucketConfirmed) await this.list('', { limit: 1 })
      throw error
    }
  }

  async head(name: string): Promise<ObjectInfo | null> {
    assertObjectName(name)
    const found = await this.#call('head', name, (signal) => this.#inspect(name, signal))
    if (found !== null) this.#isBucketConfirmed = true
    // A HEAD response has no body to say whether the object or the bucket is missing; a listing does.
    else if (!this.#isBucketConfirmed) await this.list('', { limit: 1 })
    return found === null ? null : this.#named(found.info)
  }

  async list(prefix: string, { after, limit }: ListPage = {}): Promise<readonly ObjectInfo[]> {
    const most = Math.min(limit ?? OBJECT_LIST_MAX, OBJECT_LIST_MAX)
    if (most === 0) return []
    const keys = { prefix: this.#prefix + prefix, after: after ? this.#prefix + after : '' }
    // Each page is a call of its own, with its own attempts and deadline.
    const listing = { sizeBytes: 0, probe: this.#probeOf(`${PROBE_PREFIX}absent`), mayWorkLong: true }
    const found: ObjectInfo[] = []
    let token: string | undefined
    do {
      const request = { ...keys, limit: most - found.length, token }
      const page = await this.#call(
        'list',
        prefix,
        (signal) => this.#driver.listPage(request, signal),
        listing,
      )
      if (page.next !== undefined && page.next === token)
        throw storageError('serviceFailed', {
          message: `${this.location} repeats a page of a listing`,
          context: this.#about('list', prefix),
        })
      found.push(...page.objects.filter(({ name }) => name > keys.after).slice(0, request.limit))
      token = page.next
    } while (token !== undefined && found.length < most)
    return found.map((info) => this.#named(info))
  }

  async delete(names: readonly string[]): Promise<void> {
    for (const name of names) assertObjectName(name)
    const { deleteMax } = this.#driver
    let next = 0
    const deleteInTurn = async (): Promise<void> => {
      try {
        while (next < names.length) {
          next += deleteMax
          await this.#deleteBatch(names.slice(next - deleteMax, next))
        }
      } catch (error) {
        next = names.length
        throw error
      }
    }
    await Promise.all(Array.from({ length: DELETES_AT_ONCE }, deleteInTurn))
  }

  probe(): Promise<ObjectStoreAbilities> {
    return probeObjectStore(this, randomUUID(), () => this.#clock.monotonicMs())
  }

  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return
    const reason = storageError('cancelled', { message: `${this.location} was closed` })
    this.#closing.abort(reason)
    this.#driver.close()
  }

  #deleteBatch(names: readonly string[]): Promise<void> {
    const keys = names.map((name) => this.#prefix + name)
    return this.#call('delete', names[0] ?? '', (signal) => this.#driver.delete(keys, signal))
  }

  async #putOnce(name: string, bytes: Buffer, condition: PutCondition | null): Promise<ObjectInfo> {
    const writeId = makeWriteId(condition)
    const write = async (signal: AbortSignal): Promise<ObjectInfo> => {
      try {
        return await this.#driver.put(this.#prefix + name, bytes, { condition, writeId }, signal)
      } catch (thrown) {
        throw this.#refusalOf(thrown, name, condition)
      }
    }
    const inspect = (signal: AbortSignal): Promise<StoredObject | null> => this.#inspect(name, signal)
    const settlement = new WriteSettlement({ writeId, write, inspect })
    try {
      const upload = { sizeBytes: bytes.length, probe: this.#probeOf(name) }
      return this.#named(await this.#call('put', name, (signal) => settlement.attempt(signal), upload))
    } catch (error) {
      if (condition === null || !settlement.isAmbiguous || isNamed(error, 'cancelled')) throw error
      throw outcomeUnknown(this.location, name, error)
    }
  }

  /** A small request that shows whether the endpoint answers. The object need not exist. */
  #probeOf(name: string): (signal: AbortSignal) => Promise<unknown> {
    return (signal) =>
      this.#driver.head(this.#prefix + name, signal).catch((thrown: unknown) => {
        throw this.#classify(thrown, 'head', name)
      })
  }

  /** Normalises the various ways in which services report a failed condition. */
  #refusalOf(thrown: unknown, name: string, condition: PutCondition | null): StorageError {
    const error = fromService(thrown, this.#about('put', name))
    const { context } = error
    const isRefusal = error.name === 'objectExists' || error.name === 'objectChanged'
    if (isRefusal && condition?.kind === 'ifAbsent') return storageError('objectExists', { context })
    // A deleted object also counts as a changed version.
    if (condition?.kind === 'ifVersion' && (isRefusal || error.name === 'objectMissing'))
      return storageError('objectChanged', { context })
    return this.#classify(error, 'put', name)
  }

  async #inspect(name: string, signal: AbortSignal): Promise<StoredObject | null> {
    try {
      return await this.#driver.head(this.#prefix + name, signal)
    } catch (thrown) {
      const error = this.#classify(thrown, 'head', name)
      if (error.name !== 'objectMissing') throw error
      return null
    }
  }

  async #call<Result>(
    operation: string,
    name: string,
    work: Work<Result>,
    traits: Pick<GuardedCall, 'sizeBytes' | 'probe' | 'mayWorkLong'> = { sizeBytes: 0 },
  ): Promise<Result> {
    this.#closing.signal.throwIfAborted()
    const result = await this.#guard.run(
      { operation, ...traits, signal: this.#closing.signal },
      async (signal, onBytes) => {
        try {
          return await work(signal, onBytes)
        } catch (thrown) {
          throw this.#classify(thrown, operation, name)
        }
      },
    )
    this.#isBucketConfirmed ||= FINDS_BUCKET.has(operation)
    return result
  }

  #classify(thrown: unknown, operation: string, name: string): StorageError {
    const error = fromService(thrown, this.#about(operation, name))
    if (error.name !== 'objectMissing' || OBJECT_READS.has(operation)) return error
    // For a write or a listing, only the bucket can be missing.
    return storageError('bucketMissing', { message: error.message, context: error.context })
  }

  #about(operation: string, name: string): Readonly<Record<string, string>> {
    return { store: this.location, operation, object: name }
  }

  #named(info: ObjectInfo): ObjectInfo {
    return { ...info, name: info.name.slice(this.#prefix.length) }
  }
}

function isNamed(error: unknown, name: ErrorName): boolean {
  return error instanceof StorageError && error.name === name
}
