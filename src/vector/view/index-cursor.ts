/** Visits the rows of a shard in the order of a scalar index, by merging the sorted runs of all segments. */
import { hasBit } from '../bitmap.ts'
import { isRoundedNumber, type KeyRange } from '../scalar-index/key-ranges.ts'
import type { SegmentIndex } from '../scalar-index/segment-index.ts'
import { bisect, gallop } from '../scalar-index/sort-entries.ts'
import { type IndexLookup, lookupOf } from './index-lookup.ts'
import { placeOf } from './row-places.ts'
import type { SegmentSnapshot } from './segment.ts'

type Run = {
  readonly segment: number
  readonly part: SegmentIndex
  readonly entries: Uint32Array
  at: number
}

export class IndexCursor {
  readonly #parts: readonly SegmentIndex[]
  readonly #snapshots: readonly SegmentSnapshot[]
  readonly #ranges: Iterator<KeyRange, undefined>
  readonly #direction: 1 | -1
  /** The unfinished runs of the current range. Each is positioned on a live row. */
  #runs: Run[] = []
  #lastPart: SegmentIndex | null = null
  #lastEntry = 0
  /** Entries of dead rows that the cursor has passed. */
  skipped = 0

  /** Visits `ranges` in the given order, and the keys within each in the given direction. */
  constructor(
    parts: readonly SegmentIndex[],
    snapshots: readonly SegmentSnapshot[],
    ranges: readonly KeyRange[],
    isDescending: boolean,
  ) {
    this.#parts = parts
    this.#snapshots = snapshots
    this.#ranges = ranges.values()
    this.#direction = isDescending ? -1 : 1
  }

  /** The positions of up to `count` further live rows. */
  take(count: number): Uint32Array {
    const places: number[] = []
    while (places.length < count) {
      const run = this.#firstRun()
      if (run === null) break
      const { keys } = run.part
      const entry = run.entries[run.at] as number
      places.push(placeOf(run.segment, keys.rowOf(entry)))
      this.#lastPart = run.part
      this.#lastEntry = entry
      if (!this.#advance(run)) this.#runs = this.#runs.filter((other) => other !== run)
    }
    return new Uint32Array(places)
  }

  /** The unvisited entries with the same key as the last row. Each span is in row order. */
  ties(): IndexLookup {
    const spans = this.#runs.flatMap(({ segment, part, entries, at }) => {
      const isTied = (entry: number): boolean =>
        this.#lastPart?.keys.compare(this.#lastEntry, part.keys, entry) === 0
      if (!isTied(entries[at] as number)) return []
      const from = this.#direction > 0 ? at : bisect(entries, 0, at, (entry) => !isTied(entry))
      const to = this.#direction > 0 ? gallop(entries, at, isTied) : at + 1
      return { segment, part, entries: entries.subarray(from, to) }
    })
    return lookupOf(spans, [])
  }

  /** For the index of a JSON path: whether the last row's key can stand for several integers. */
  get isKeyRounded(): boolean {
    return this.#lastPart !== null && isRoundedNumber(this.#lastPart.keys, this.#lastEntry)
  }

  #firstRun(): Run | null {
    while (this.#runs.length === 0) {
      const range = this.#ranges.next().value
      if (range === undefined) return null
      for (const [segment, part] of this.#parts.entries())
        for (const entries of part.find(range)) {
          const run = { segment, part, entries, at: this.#direction > 0 ? -1 : entries.length }
          if (this.#advance(run)) this.#runs.push(run)
        }
    }
    return this.#runs.reduce((first, run) => {
      const order = run.part.keys.compare(
        run.entries[run.at] as number,
        first.part.keys,
        first.entries[first.at] as number,
      )
      return order * this.#direction < 0 ? run : first
    })
  }

  /** Moves to the next live row. False at the end of the run. */
  #advance(run: Run): boolean {
    const { count, alive } = this.#snapshots[run.segment] as SegmentSnapshot
    for (run.at += this.#direction; run.at >= 0 && run.at < run.entries.length; run.at += this.#direction) {
      const row = run.part.keys.rowOf(run.entries[run.at] as number)
      if (row < count && hasBit(alive, row)) return true
      run.part.skippedEntries += 1
      this.skipped += 1
    }
    return false
  }
}
