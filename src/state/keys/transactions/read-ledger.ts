/**
 * The lowest view layer of a staged execution. It records the cache misses of each attempt of a command, and counts the
 * bytes that it reads.
 *
 * The byte count determines whether a command exceeds the read limit, so it must not depend on what a replica has cached.
 * Only attempts that completed are counted; the others are rolled back.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyRange, MachineView, Need, RangePart } from '../../../base/machine.ts'
import { ReadAhead } from './read-ahead.ts'

export class ReadLedger implements MachineView {
  readonly #below: MachineView
  /** The largest number of bytes read for each key, or for each range by its start key. */
  readonly #read = new Map<ByteString, number>()
  #bytes = 0
  /** The earlier values of `#read`, since the last `commit`. */
  #undo: (readonly [ByteString, number])[] = []
  /** Each missing key with the last attempt that missed it. */
  readonly #missingKeys = new Map<ByteString, number>()
  readonly #missingRanges = new Map<string, KeyRange>()
  #readAhead: ReadAhead | null = null
  #attempt = 0
  #bytesAtMiss: number | null = null

  constructor(below: MachineView) {
    this.#below = below
  }

  get bytes(): number {
    return this.#bytes
  }

  /** As `bytes`, without the reads that followed a cache miss of the current attempt. */
  get bytesBeforeMiss(): number {
    return this.#bytesAtMiss ?? this.#bytes
  }

  get(key: ByteString): ByteString | null | undefined {
    const value = this.#below.get(key)
    if (value === undefined) this.#miss(key)
    else if (value !== null) this.#count(key, value.length)
    return value
  }

  range(range: KeyRange): RangePart | undefined {
    const part = this.#below.range(range)
    if (part === undefined) {
      this.#bytesAtMiss ??= this.#bytes
      this.#missingRanges.set(JSON.stringify(range), range)
    } else this.#count(range.from, part.bytes)
    return part
  }

  beginAttempt(): void {
    this.#attempt += 1
    this.#bytesAtMiss = null
  }

  commit(): void {
    if (this.#undo.length > 0) this.#undo = []
  }

  /** Rolls back the reads since the last `commit`, and returns the keys and ranges that were not in memory. */
  rollBack(): Need {
    for (const [name, before] of this.#undo.reverse()) {
      this.#bytes -= (this.#read.get(name) ?? 0) - before
      this.#read.set(name, before)
    }
    this.#undo = []
    // Read-ahead comes last, because a host may fetch only the first keys.
    const keys = new Set([...this.#missingKeys.keys(), ...(this.#readAhead?.keys(this.#below) ?? [])])
    const ranges = [...this.#missingRanges.values()]
    this.#missingKeys.clear()
    this.#missingRanges.clear()
    this.#readAhead = null
    return { kind: 'need', keys: [...keys], ranges }
  }

  #miss(key: ByteString): void {
    this.#bytesAtMiss ??= this.#bytes
    if ((this.#missingKeys.get(key) ?? this.#attempt) !== this.#attempt) {
      this.#readAhead ??= new ReadAhead()
      this.#readAhead.noteRepeatedMiss(key)
    }
    this.#missingKeys.set(key, this.#attempt)
  }

  #count(name: ByteString, bytes: number): void {
    const before = this.#read.get(name) ?? 0
    if (bytes <= before) return
    this.#undo.push([name, before])
    this.#read.set(name, bytes)
    this.#bytes += bytes - before
  }
}
