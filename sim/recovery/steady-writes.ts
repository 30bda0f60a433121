/**
 * An application that loads keys through `connect()`, and then overwrites, adds and deletes random ones at a steady rate.
 *
 * Each key belongs to one writer, which has one call in flight, so the model of the acknowledged writes is exact. The client
 * retries through elections and restarts, and any call that it rejects fails the run.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Database } from '../../src/api/api.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { SimRandom } from '../world/random.ts'

/** The rate of keys and values, over all writers. */
export const WRITE_BYTES_PER_MS = 50
const WRITERS = 8
/** New keys are as frequent as deletes, so the data keeps its size. */
const DELETE_SHARE = 0.15
const NEW_KEY_SHARE = 0.15

export class SteadyWrites {
  /** The size of the keys and values that exist. */
  dataBytes = 0
  /** The size of all acknowledged writes. */
  writtenBytes = 0
  readonly #db: Database
  readonly #clock: Clock
  readonly #random: SimRandom
  readonly #valueBytes: number
  /** The value of each key that was ever written; null if it was deleted. */
  readonly #model = new Map<string, string | null>()
  /** The existing keys of each writer. */
  readonly #keysOfWriters: readonly string[][] = Array.from({ length: WRITERS }, () => [])
  #nextKey = 0
  #loops: Promise<void>[] = []
  #isStopped = true

  /** Values have between half and one and a half times `valueBytes`. */
  constructor(db: Database, clock: Clock, random: SimRandom, valueBytes: number) {
    this.#db = db
    this.#clock = clock
    this.#random = random
    this.#valueBytes = valueBytes
  }

  get isWriting(): boolean {
    return !this.#isStopped
  }

  /** Adds keys as fast as the cluster accepts them. */
  async load(dataBytes: number): Promise<void> {
    await Promise.all(
      this.#keysOfWriters.map(async (keys) => {
        while (this.dataBytes < dataBytes) await this.#add(keys)
      }),
    )
  }

  /** A failed call surfaces as an unhandled rejection. */
  start(): void {
    this.#isStopped = false
    this.#loops = this.#keysOfWriters.map((keys) => this.#writeSteadily(keys))
  }

  /** Resolves when the calls in flight have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#loops)
  }

  /** Reads every key that was ever written. Call after `stop`. */
  async verify(): Promise<void> {
    await Promise.all(
      [...this.#model].map(async ([key, value]) => {
        assert((await this.#db.keys.get(key)) === value, `the last acknowledged write to ${key} was lost`)
      }),
    )
  }

  async #writeSteadily(keys: string[]): Promise<void> {
    const meanPauseMs = (WRITERS * (1 - DELETE_SHARE) * this.#valueBytes) / WRITE_BYTES_PER_MS
    while (!this.#isStopped) {
      const pause = sleep(this.#clock, meanPauseMs * (0.5 + this.#random.next()))
      const draw = this.#random.next()
      if (draw < NEW_KEY_SHARE) await this.#add(keys)
      else if (draw < NEW_KEY_SHARE + DELETE_SHARE) await this.#delete(keys)
      else await this.#set(this.#random.pick(keys))
      await pause
    }
  }

  /** The random prefix spreads new keys over the whole key order, on both sides of a running copy's position. */
  #add(keys: string[]): Promise<void> {
    const key = `${this.#random.u32().toString(36)}:${this.#nextKey++}`
    keys.push(key)
    return this.#set(key)
  }

  async #set(key: string): Promise<void> {
    const length = Math.round(this.#valueBytes * (0.5 + this.#random.next()))
    const words = new Uint32Array(Math.ceil(length / 4)).map(() => this.#random.u32())
    const value = Buffer.from(words.buffer).toString('base64').slice(0, length)
    await this.#db.keys.set(key, value)
    this.#record(key, value)
  }

  async #delete(keys: string[]): Promise<void> {
    const [key] = keys.splice(this.#random.below(keys.length), 1) as [string]
    assert.equal(await this.#db.keys.delete(key), 1, `${key} was lost before its delete`)
    this.#record(key, null)
  }

  #record(key: string, value: string | null): void {
    const sizeOf = (stored: string | null): number => (stored === null ? 0 : key.length + stored.length)
    this.dataBytes += sizeOf(value) - sizeOf(this.#model.get(key) ?? null)
    this.writtenBytes += key.length + (value?.length ?? 0)
    this.#model.set(key, value)
  }
}
