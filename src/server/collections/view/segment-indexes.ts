/**
 * Indexes of the segments in memory: which there are, when another one is worth building, and what they propose to a search.
 *
 * An index covers the first rows of a segment. Those that come later are compared one by one until that costs more than a search through
 * the index; then they are added to a copy of it, which takes its place. Rows keep their numbers for as long as the records that they
 * came with are the same, so an index serves again after a start, unless records were merged: once all that it was made of is in memory,
 * which its time tells, and where the fingerprint of those records is the same.
 *
 * Failure model: an index that can't be built or read is done without. The next one is begun after a pause, a longer one each time: to
 * build costs a processor, and writes as much as the index has.
 */

import assert from 'node:assert/strict'
import { backoff } from '../../../base/backoff.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { isCorruption } from '../../../base/errors.ts'
import type { Logger } from '../../../env/logger.ts'
import {
  type IndexBuilder,
  type IndexShape,
  type NearestIndex,
  type NearestIndexes,
  SELF_RECALL_MIN,
} from '../../../env/nearest-index.ts'
import { toNumbers } from '../../../vector/distance/to-numbers.ts'
import type { Field } from '../../../vector/schema.ts'
import type { Proposer } from '../../../vector/view/search-segment.ts'
import type { Segment } from '../../../vector/view/segment.ts'
import type { ShardView } from '../../../vector/view/shard-view.ts'
import type { Graph } from '../view-messages.ts'
import { contentsOf } from './index-contents.ts'
import {
  formatIndexFile,
  hexOfShard,
  type IndexFile,
  parseIndexFile,
  shardOfIndexFile,
} from './index-file-name.ts'
import { RecallCheck } from './recall-check.ts'
import { RowPace } from './row-pace.ts'

/** When indexes are worth what they cost, in numbers of vectors. */
export type IndexThresholds = {
  /** Without an index, that are worth one. */
  readonly restNumbersMin: number
  readonly scannedNumbersMax: number
}

const THRESHOLDS: IndexThresholds = { restNumbersMin: 8_000_000, scannedNumbersMax: 4_000_000 }
/** So many times fewer are worth adding to an index that is there: comparing them costs about as much as searching it. */
const BESIDE_SHARE = 1 / 32
/** Of rows without an index, to those with one: the whole file is written again. */
const REST_SHARE_MIN = 0.01
/** While rows keep coming, a larger rest is waited for: what is built now would soon be built again. */
const BUSY_FACTOR = 8
const BUSY_REST_SHARE_MIN = 0.25
/** A minute: that rows come is worth waiting for when they will be worth an index of their own by then. */
const LOOKS_AHEAD = 240
/** After the first failure, ten seconds; then twice as many each time, up to some twenty minutes. */
const PAUSE_LOOKS = 40
const PAUSE_LOOKS_MAX = 5_000

export type IndexFolder = {
  readonly nearest: NearestIndexes
  readonly builder: IndexBuilder
  /** Of a file in it. */
  readonly pathOf: (name: string) => string
  readonly names: () => readonly string[]
  readonly remove: (name: string) => void
}

type Ready = {
  readonly file: IndexFile
  readonly name: string
  readonly index: NearestIndex
  /** Whose rows it numbers. */
  readonly segment: Segment
  /** Null: the builder measured good recall. */
  readonly check: RecallCheck | null
}
type Tracked = {
  readonly view: ShardView
  graphs: readonly Graph[]
  /** By segment and field. */
  readonly ready: Map<string, Ready>
  /** Made before the last start: their rows are not all there yet. */
  waiting: readonly IndexFile[]
  readonly pace: RowPace
}

export class SegmentIndexes {
  readonly #folder: IndexFolder
  readonly #logger: Logger
  readonly #thresholds: IndexThresholds
  readonly #shards = new Map<ByteString, Tracked>()
  #isBuilding = false
  /** Since the last index that was built. */
  #failures = 0
  #pauseLooks = 0

  constructor(folder: IndexFolder, logger: Logger, thresholds: IndexThresholds = THRESHOLDS) {
    this.#folder = folder
    this.#logger = logger
    this.#thresholds = thresholds
  }

  open(shard: ByteString, view: ShardView, graphs: readonly Graph[]): void {
    const prefix = hexOfShard(shard)
    const waiting = this.#folder.names().flatMap((name) => {
      const file = parseIndexFile(name)
      return file?.shard === prefix ? [file] : []
    })
    this.#shards.set(shard, { view, graphs, ready: new Map(), waiting, pace: new RowPace() })
  }

  change(shard: ByteString, graphs: readonly Graph[]): void {
    const tracked = this.#shards.get(shard)
    if (tracked !== undefined) tracked.graphs = graphs
  }

  close(shard: ByteString): void {
    for (const { index } of this.#shards.get(shard)?.ready.values() ?? []) index.close()
    this.#shards.delete(shard)
  }

  /** Pieces were applied: an index of an earlier start may have all its rows now. */
  applied(shard: ByteString): void {
    const tracked = this.#shards.get(shard)
    if (tracked !== undefined) this.#takeWaiting(tracked, false)
  }

  /** `isCalm`: no rows are on their way, so those that an index misses are gone. */
  #takeWaiting(tracked: Tracked, isCalm: boolean): void {
    const { view } = tracked
    tracked.waiting = tracked.waiting.filter((file) => {
      if (view.time < file.time) return true
      const count = view.segments[file.segment]?.count ?? 0
      if (view.time === file.time && count < file.rows && !isCalm) return true
      if (view.fingerprintOf(file.segment, file.rows) === file.fingerprint) this.#adopt(tracked, file, null)
      else this.#folder.remove(formatIndexFile(file))
      return false
    })
  }

  /** Of shards for which that is said. */
  removeAbandoned(isAbandoned: (shard: ByteString) => boolean): void {
    for (const name of this.#folder.names()) {
      const shard = shardOfIndexFile(name)
      if (shard !== null && isAbandoned(shard)) this.#folder.remove(name)
    }
  }

  /** Null: nothing of the shard has an index. */
  proposerOf(shard: ByteString, expansion: number): Proposer | null {
    const tracked = this.#shards.get(shard)
    if (tracked === undefined || tracked.ready.size === 0) return null
    return {
      scannedNumbersMax: this.#thresholds.scannedNumbersMax,
      propose: (segment, field, metric, vector, count) => {
        const ready = this.#readyOf(tracked, segment, field.id)
        if (ready === null || ready.file.metric !== metric) return null
        const factor = ready.check === null ? 1 : ready.check.expansionFactor
        if (factor === null) return null
        const floats = toNumbers(field.type, vector)
        const { rows } = ready.index.search(floats, count, factor * Math.max(count, expansion))
        return { rows, covered: ready.file.rows }
      },
    }
  }

  /** Rows of each field that an index is being made for, or soon will be. */
  pendingRows(shard: ByteString): readonly { readonly field: number; readonly rows: number }[] {
    const tracked = this.#shards.get(shard)
    if (tracked === undefined) return []
    return tracked.graphs.map((graph) => {
      let rows = 0
      for (const [number, segment] of tracked.view.segments.entries())
        if (this.#isWorthIt(shard, number, segment, graph, 0))
          rows += segment.count - this.#covered(shard, number, graph)
      return { field: graph.field.id, rows }
    })
  }

  /** To be called from time to time: begins to build what is worth it. */
  look(): void {
    this.#pauseLooks = Math.max(0, this.#pauseLooks - 1)
    this.#checkRecall()
    for (const [shard, tracked] of this.#shards) {
      const { segments } = tracked.view
      tracked.pace.look(segments.reduce((sum, { count }) => sum + count, 0))
      const expected = tracked.pace.expectedWithin(LOOKS_AHEAD)
      if (expected === 0) this.#takeWaiting(tracked, true)
      this.#letGo(tracked)
      if (this.#isBuilding || this.#pauseLooks > 0) continue
      for (const [number, segment] of segments.entries())
        for (const graph of tracked.graphs)
          if (!this.#isBuilding && this.#isWorthIt(shard, number, segment, graph, expected))
            this.#build(shard, tracked, number, segment, graph)
    }
  }

  /** Advances one unfinished check by a step. */
  #checkRecall(): void {
    for (const tracked of this.#shards.values())
      for (const { file, name } of tracked.ready.values()) {
        const check = this.#readyOf(tracked, file.segment, file.field)?.check
        if (check?.isDone !== false) continue
        check.step()
        this.#reportRecall(name, check)
        return
      }
  }

  #reportRecall(index: string, { isDone, expansionFactor }: RecallCheck): void {
    if (!isDone || expansionFactor === 1) return
    const remedy = expansionFactor === null ? 'scan its segment instead' : 'examine more candidates'
    this.#logger.warning(`a vector index has poor recall; searches ${remedy}`, { index, expansionFactor })
  }

  /** Of indexes whose segment is gone, or that the collection does not have any more. */
  #letGo(tracked: Tracked): void {
    for (const { file } of tracked.ready.values()) {
      const ready = this.#readyOf(tracked, file.segment, file.field)
      if (ready !== null && graphOf(tracked, file) === null) this.#remove(tracked, ready)
    }
  }

  #remove(tracked: Tracked, { index, name, file }: Ready): void {
    index.close()
    this.#folder.remove(name)
    tracked.ready.delete(placeOf(file.segment, file.field))
  }

  #covered(shard: ByteString, segment: number, { field, metric }: Graph): number {
    const tracked = this.#shards.get(shard)
    const ready = tracked === undefined ? null : this.#readyOf(tracked, segment, field.id)
    return ready?.file.metric === metric ? ready.file.rows : 0
  }

  /** An index goes with its segment: in another one in the same place the rows have other numbers. */
  #readyOf(tracked: Tracked, segment: number, field: number): Ready | null {
    const ready = tracked.ready.get(placeOf(segment, field))
    if (ready === undefined) return null
    if (ready.segment === tracked.view.segments[segment]) return ready
    this.#remove(tracked, ready)
    return null
  }

  #isWorthIt(shard: ByteString, number: number, segment: Segment, graph: Graph, expected: number): boolean {
    const covered = this.#covered(shard, number, graph)
    const rest = segment.count - covered
    const numbers = rest * graph.field.dimension
    const { restNumbersMin } = this.#thresholds
    const isBusy = expected * graph.field.dimension >= restNumbersMin
    if (isBusy) return numbers >= restNumbersMin * BUSY_FACTOR && rest >= covered * BUSY_REST_SHARE_MIN
    if (covered === 0) return numbers >= restNumbersMin
    return numbers >= restNumbersMin * BESIDE_SHARE && rest >= covered * REST_SHARE_MIN
  }

  #build(shard: ByteString, tracked: Tracked, number: number, segment: Segment, graph: Graph): void {
    const { field, metric } = graph
    const earlier = this.#readyOf(tracked, number, field.id)
    const contents = contentsOf(segment, field, earlier?.file.metric === metric ? earlier.file : null)
    if (contents === null) return
    const { count, base, next } = contents
    const rows = segment.count
    const fingerprint = tracked.view.fingerprintOf(number, rows)
    assert(fingerprint !== null, 'a segment ends with a record')
    const file: IndexFile = {
      shard: hexOfShard(shard),
      segment: number,
      field: field.id,
      metric,
      rows,
      count,
      time: tracked.view.time,
      fingerprint,
    }
    const name = formatIndexFile(file)
    const isThere = (): boolean =>
      this.#shards.get(shard) === tracked && tracked.view.segments[number] === segment
    this.#isBuilding = true
    this.#folder.builder
      .build(
        this.#folder.pathOf(name),
        shapeOf(file, field),
        () => (isThere() ? next() : null),
        base === null
          ? null
          : { path: this.#folder.pathOf(formatIndexFile(base)), shape: shapeOf(base, field) },
      )
      .then(({ selfRecall }) => {
        this.#failures = 0
        if (!isThere()) {
          this.#folder.remove(name)
          return
        }
        this.#adopt(tracked, file, selfRecall)
      })
      .catch((error: unknown) => {
        if (!isThere()) return
        this.#pauseLooks = backoff(PAUSE_LOOKS, PAUSE_LOOKS_MAX, this.#failures)
        this.#failures += 1
        this.#logger.warning('index build failed; searches scan unindexed vectors until a retry succeeds', {
          error,
          failures: this.#failures,
        })
        // The next one begins with nothing.
        if (base !== null && earlier !== null && isCorruption(error)) this.#remove(tracked, earlier)
      })
      .finally(() => {
        this.#isBuilding = false
      })
  }

  /** `selfRecall` is null for a file from an earlier start, whose recall was not stored. */
  #adopt(tracked: Tracked, file: IndexFile, selfRecall: number | null): void {
    const name = formatIndexFile(file)
    const graph = graphOf(tracked, file)
    const segment = tracked.view.segments[file.segment]
    if (graph === null || segment === undefined) {
      this.#folder.remove(name)
      return
    }
    const place = placeOf(file.segment, file.field)
    const before = tracked.ready.get(place)
    try {
      const index = this.#folder.nearest.open(this.#folder.pathOf(name), shapeOf(file, graph.field))
      const isGood = selfRecall !== null && selfRecall >= SELF_RECALL_MIN
      const check = isGood ? null : new RecallCheck(index, segment, graph, file.rows, selfRecall !== null)
      tracked.ready.set(place, { file, name, index, segment, check })
    } catch (error) {
      this.#logger.warning('an index could not be read; rebuilding it', { error })
      this.#folder.remove(name)
      return
    }
    if (before === undefined || before.name === name) return
    before.index.close()
    this.#folder.remove(before.name)
  }
}

/** Null: the collection has no such index any more. */
function graphOf({ graphs }: Tracked, file: IndexFile): Graph | null {
  return graphs.find(({ field, metric }) => field.id === file.field && metric === file.metric) ?? null
}

function shapeOf({ metric, count }: IndexFile, { dimension }: Field): IndexShape {
  return { metric, dimension, count }
}

function placeOf(segment: number, field: number): string {
  return `${segment}/${field}`
}
