/**
 * An in-memory object store that implements `env/object-store.ts` exactly, with the faults of a real network
 * and service.
 *
 * Without a clock, calls settle in a microtask; with one, after `latencyMs`. A call takes effect at once, and
 * its reply arrives after the latency, or never. The store makes no random choices: `faults` is consulted at
 * each call, and draws from the run's generator.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import type { ErrorName } from '../../src/base/errors/error-catalogue.ts'
import { type ErrorDetails, storageError } from '../../src/base/errors/errors.ts'
import type { Clock } from '../../src/env/clock.ts'
import {
  assertObjectName,
  type ByteRange,
  type ListPage,
  OBJECT_BYTES_MAX,
  OBJECT_LIST_MAX,
  type ObjectInfo,
  type ObjectStore,
  type ObjectStoreAbilities,
  type PutCondition,
} from '../../src/env/object-store.ts'
import { assertPut, assertRange, refuseWhole } from '../../src/env-node/object-store/object-arguments.ts'
import { orAborted } from '../../src/env-node/object-store/or-aborted.ts'
import { probeObjectStore } from '../../src/env-node/object-store/probe-object-store.ts'

export type SimStoreCall = {
  /** Counts up from 1 over the life of the store. */
  readonly number: number
  readonly operation: 'put' | 'get' | 'head' | 'list' | 'delete'
  /** The object's name, the prefix for `list`, or the first name for `delete`. */
  readonly name: string
}

/**
 * The fault of one call.
 *
 * - `error`: the call fails without effect.
 * - `loseAnswer`: the call takes effect, but fails like a client that ran out of retries without a reply.
 * - `delay`: the call takes `delayMs` longer (needs a clock).
 * - `stall`: no reply until `releaseStalls` or `close`.
 * - `ignoreCondition`: a put ignores its condition, as in stores without conditional writes.
 */
export type SimStoreFault =
  | { readonly kind: 'error'; readonly error: ErrorName }
  | { readonly kind: 'loseAnswer' }
  | { readonly kind: 'delay'; readonly delayMs: number }
  | { readonly kind: 'stall' }
  | { readonly kind: 'ignoreCondition' }

export type SimStoreFaults = (call: SimStoreCall) => SimStoreFault | null

export type SimObjectStoreOptions = {
  readonly clock?: Clock
  readonly latencyMs?: (call: SimStoreCall) => number
  readonly faults?: SimStoreFaults
}

/** The server side. Like a bucket, it outlives its clients. */
export interface SimObjectStore {
  /** Creates another client of the same objects. */
  connect(): ObjectStore
  setFaults(faults: SimStoreFaults | null): void
  releaseStalls(): void
  /** All object names, sorted. This does not count as a client call. */
  names(): readonly string[]
  /** Corrupts an object at rest, without changing its version. */
  flipBit(name: string, offset: number, bit: number): void
  /** Removes an object out of band, as an operator or a retention rule might. */
  lose(name: string): void
  /** Calls so far. */
  readonly calls: number
}

export function createSimObjectStore(options: SimObjectStoreOptions = {}): SimObjectStore {
  return new Bucket(options)
}

type Stored = { readonly info: ObjectInfo; readonly bytes: Buffer }
type Conditions = 'checked' | 'ignored'

class Bucket implements SimObjectStore {
  readonly #objects = new Map<string, Stored>()
  /** The names of `#objects`, in order. */
  readonly #names: string[] = []
  readonly #clock: Clock | null
  readonly #latencyMs: (call: SimStoreCall) => number
  #faults: SimStoreFaults | null
  #stalled: (() => void)[] = []
  #written = 0
  #calls = 0

  constructor({ clock, latencyMs, faults }: SimObjectStoreOptions) {
    this.#clock = clock ?? null
    this.#latencyMs = latencyMs ?? (() => 0)
    this.#faults = faults ?? null
  }

  get calls(): number {
    return this.#calls
  }

  connect(): ObjectStore {
    return new Client(this, this.#clock)
  }

  setFaults(faults: SimStoreFaults | null): void {
    this.#faults = faults
  }

  releaseStalls(): void {
    const stalled = this.#stalled
    this.#stalled = []
    for (const release of stalled) release()
  }

  names(): readonly string[] {
    return [...this.#names]
  }

  flipBit(name: string, offset: number, bit: number): void {
    const { bytes } = this.find(name)
    assert(offset < bytes.length && bit >= 0 && bit < 8)
    bytes.writeUInt8(bytes.readUInt8(offset) ^ (1 << bit), offset)
  }

  lose(name: string): void {
    assert(this.#objects.has(name), `there is no ${name} to lose`)
    this.remove([name])
  }

  /** Runs `effect`, subject to the fault that is drawn for this call. */
  async call<Result>(
    operation: SimStoreCall['operation'],
    name: string,
    effect: (conditions: Conditions) => Result,
    isConditional = false,
  ): Promise<Result> {
    const call: SimStoreCall = { number: ++this.#calls, operation, name }
    const fault = this.#faults?.(call) ?? null
    const outcome = attempt(call, effect, fault)
    if (fault?.kind === 'stall') await new Promise<void>((resolve) => this.#stalled.push(resolve))
    await this.#wait(this.#latencyMs(call) + (fault?.kind === 'delay' ? fault.delayMs : 0))
    if (fault?.kind === 'loseAnswer')
      throw storageError(isConditional ? 'outcomeUnknown' : 'networkTimeout', about(call))
    if (outcome.kind === 'failed') throw outcome.error
    return outcome.result
  }

  write(name: string, bytes: Buffer, condition: PutCondition | null): ObjectInfo {
    const present = this.#objects.get(name)
    if (condition?.kind === 'ifAbsent' && present !== undefined) throw storageError('objectExists', at(name))
    if (condition?.kind === 'ifVersion' && present?.info.version !== condition.version)
      throw storageError('objectChanged', at(name))
    this.#assertNoFolder(name)
    // As in S3, the version is a hash of the content, so that no caller can rely on a version being unique to one write.
    const version = createHash('md5').update(bytes).digest('hex')
    const modifiedMs = this.#clock?.wallMs() ?? ++this.#written
    const info = { name, sizeBytes: bytes.length, version, modifiedMs }
    if (present === undefined) this.#names.splice(this.#rankOf(name), 0, name)
    this.#objects.set(name, { info, bytes })
    return info
  }

  find(name: string): Stored {
    const stored = this.#objects.get(name)
    if (stored === undefined) throw storageError('objectMissing', at(name))
    return stored
  }

  head(name: string): ObjectInfo | null {
    return this.#objects.get(name)?.info ?? null
  }

  list(prefix: string, { after = '', limit = OBJECT_LIST_MAX }: ListPage): readonly ObjectInfo[] {
    const first = this.#rankOf(after < prefix ? prefix : `${after}\0`)
    return this.#names
      .slice(first, Math.min(first + Math.min(limit, OBJECT_LIST_MAX), this.#rankOf(`${prefix}\uffff`)))
      .map((name) => this.find(name).info)
  }

  remove(names: readonly string[]): void {
    for (const name of names) if (this.#objects.delete(name)) this.#names.splice(this.#rankOf(name), 1)
  }

  /** The number of names below `name`. */
  #rankOf(name: string): number {
    let low = 0
    for (let high = this.#names.length; low < high;) {
      const middle = (low + high) >>> 1
      if ((this.#names[middle] as string) < name) low = middle + 1
      else high = middle
    }
    return low
  }

  /**
   * Asserts that no object name is also the directory of another. Only file system stores enforce this rule; checking it
   * here catches a violation before it breaks a real backup.
   */
  #assertNoFolder(name: string): void {
    const [below] = this.list(`${name}/`, { limit: 1 })
    assert(below === undefined, `${name} and ${below?.name} conflict`)
    for (let end = name.indexOf('/'); end >= 0; end = name.indexOf('/', end + 1))
      assert(!this.#objects.has(name.slice(0, end)), `${name} and ${name.slice(0, end)} conflict`)
  }

  async #wait(delayMs: number): Promise<void> {
    assert(delayMs === 0 || this.#clock !== null, 'latency needs a clock')
    if (delayMs > 0) await new Promise<void>((resolve) => this.#clock?.setTimer(delayMs, resolve))
  }
}

class Client implements ObjectStore {
  readonly location = 'sim://objects'
  readonly #bucket: Bucket
  readonly #clock: Clock | null
  readonly #closing = new AbortController()

  constructor(bucket: Bucket, clock: Clock | null) {
    this.#bucket = bucket
    this.#clock = clock
  }

  async put(name: string, bytes: Uint8Array, condition?: PutCondition): Promise<ObjectInfo> {
    assertPut(name, bytes)
    const copy = Buffer.from(bytes)
    return this.#call(
      'put',
      name,
      (conditions) => this.#bucket.write(name, copy, conditions === 'checked' ? (condition ?? null) : null),
      condition !== undefined,
    )
  }

  async get(name: string, range?: ByteRange): Promise<Buffer> {
    assertObjectName(name)
    if (range !== undefined) assertRange(range)
    return this.#call('get', name, () => {
      const { bytes } = this.#bucket.find(name)
      if (range !== undefined) return Buffer.from(bytes.subarray(range.offset, range.offset + range.length))
      if (bytes.length > OBJECT_BYTES_MAX) throw refuseWhole(this.location, name, bytes.length)
      return Buffer.from(bytes)
    })
  }

  async head(name: string): Promise<ObjectInfo | null> {
    assertObjectName(name)
    return this.#call('head', name, () => this.#bucket.head(name))
  }

  async list(prefix: string, page: ListPage = {}): Promise<readonly ObjectInfo[]> {
    return this.#call('list', prefix, () => this.#bucket.list(prefix, page))
  }

  async delete(names: readonly string[]): Promise<void> {
    for (const name of names) assertObjectName(name)
    return this.#call('delete', names[0] ?? '', () => this.#bucket.remove(names))
  }

  probe(): Promise<ObjectStoreAbilities> {
    const { calls } = this.#bucket
    return probeObjectStore(this, `at-call-${calls}`, () => this.#clock?.monotonicMs() ?? 0)
  }

  async close(): Promise<void> {
    this.#closing.abort(storageError('cancelled', { message: 'the simulated store was closed' }))
  }

  async #call<Result>(
    operation: SimStoreCall['operation'],
    name: string,
    effect: (conditions: Conditions) => Result,
    isConditional = false,
  ): Promise<Result> {
    this.#closing.signal.throwIfAborted()
    return orAborted(this.#bucket.call(operation, name, effect, isConditional), this.#closing.signal)
  }
}

type Outcome<Result> =
  { readonly kind: 'done'; readonly result: Result } | { readonly kind: 'failed'; readonly error: unknown }

function attempt<Result>(
  call: SimStoreCall,
  effect: (conditions: Conditions) => Result,
  fault: SimStoreFault | null,
): Outcome<Result> {
  if (fault?.kind === 'error') return { kind: 'failed', error: storageError(fault.error, about(call)) }
  try {
    return { kind: 'done', result: effect(fault?.kind === 'ignoreCondition' ? 'ignored' : 'checked') }
  } catch (error) {
    return { kind: 'failed', error }
  }
}

function at(name: string): ErrorDetails {
  return { context: { object: name } }
}

function about({ operation, name }: SimStoreCall): ErrorDetails {
  return { context: { operation, object: name } }
}
