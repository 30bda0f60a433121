/**
 * An object storage service as drivers see it, with per-request faults: lost replies, requests that are lost
 * or arrive after their caller has timed out, and errors that hide a success. It records every write that
 * took effect, so that a test can compare the reported outcomes with the real ones.
 */
import type { Buffer } from 'node:buffer'
import { storageError } from '../../src/base/errors/errors.ts'
import type { Clock } from '../../src/env/clock.ts'
import type { ByteRange, ObjectInfo } from '../../src/env/object-store.ts'
import type {
  ObjectDriver,
  Page,
  PageRequest,
  PutOptions,
  StoredObject,
} from '../../src/env-node/object-store/object-driver.ts'
import type { SimRandom } from '../world/random.ts'
import { pageOf } from './page-of.ts'

type Stored = StoredObject & { readonly bytes: Buffer }

const FAULTS = ['none', 'lostRequest', 'lostAnswer', 'failedAfterwards', 'failedBefore', 'busy'] as const
const LATENCY_MS_MAX = 50
/** A request can be delayed this long and still arrive. */
const LATE_MS_MAX = 20_000

export class FlakyService implements ObjectDriver {
  readonly deleteMax = 2
  /** Texts that were written, in the order in which they took effect. */
  readonly history: string[] = []
  readonly #clock: Clock
  readonly #random: SimRandom
  readonly #objects = new Map<string, Stored>()
  #versions = 0
  /** The share of requests that get a fault. */
  faultRate: number

  constructor(clock: Clock, random: SimRandom, faultRate: number) {
    this.#clock = clock
    this.#random = random
    this.faultRate = faultRate
  }

  put(key: string, bytes: Buffer, { condition, writeId }: PutOptions): Promise<ObjectInfo> {
    return this.#request(() => {
      const present = this.#objects.get(key)
      const isRefused =
        (condition?.kind === 'ifAbsent' && present !== undefined) ||
        (condition?.kind === 'ifVersion' && present?.info.version !== condition.version)
      if (isRefused) throw storageError('objectChanged')
      const info = {
        name: key,
        sizeBytes: bytes.length,
        version: String(++this.#versions),
        modifiedMs: this.#clock.wallMs(),
      }
      this.#objects.set(key, { info, writeId, bytes })
      this.history.push(bytes.toString())
      return info
    })
  }

  get(key: string, range: ByteRange | null): Promise<Buffer> {
    return this.#request(() => {
      const { bytes } = this.#find(key)
      return range === null ? bytes : bytes.subarray(range.offset, range.offset + range.length)
    })
  }

  head(key: string): Promise<StoredObject> {
    return this.#request(() => this.#find(key))
  }

  listPage(request: PageRequest): Promise<Page> {
    return this.#request(() => pageOf(this.#objects.values(), request))
  }

  delete(keys: readonly string[]): Promise<void> {
    return this.#request(() => {
      for (const key of keys) this.#objects.delete(key)
    })
  }

  close(): void {}

  #find(key: string): Stored {
    const stored = this.#objects.get(key)
    if (stored === undefined) throw storageError('objectMissing')
    return stored
  }

  async #request<Result>(effect: () => Result): Promise<Result> {
    const fault = this.#random.chance(this.faultRate) ? this.#random.pick(FAULTS) : 'none'
    const isLate = this.#random.chance(this.faultRate / 4)
    await this.#pass(this.#random.next() * (isLate ? LATE_MS_MAX : LATENCY_MS_MAX))
    if (fault === 'busy') throw storageError('serviceBusy')
    if (fault === 'failedBefore') throw storageError('serviceFailed')
    if (fault === 'lostRequest') return new Promise(() => {})
    const result = effect()
    if (fault === 'lostAnswer') return new Promise(() => {})
    await this.#pass(this.#random.next() * LATENCY_MS_MAX)
    if (fault === 'failedAfterwards') throw storageError('serviceFailed')
    return result
  }

  #pass(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.#clock.setTimer(delayMs, resolve))
  }
}
