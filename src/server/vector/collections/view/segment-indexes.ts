/**
 * Manages the indexes of the loaded segments: decides when to build one, and serves their candidates to searches.
 *
 * An index covers the leading rows of a segment. Later rows are scanned until that costs more than the index search; then they are
 * added to a copy of the index, which replaces it. An index is reused after a restart once the view has reached its time, provided
 * that the fingerprint of its records is unchanged: compaction renumbers rows.
 *
 * Failure model: searches scan a segment whose index cannot be built or read. Failed builds are retried with backoff, because each
 * costs CPU time and writes the whole file.
 */

import assert from 'node:assert/strict'
import { backoff } from '../../../../base/backoff.ts'
import type { ByteString } from '../../../../base/bytes.ts'
import { isCorruption } from '../../../../base/errors/errors.ts'
import type { Logger } from '../../../../env/logger.ts'
import {
  type IndexBuilder,
  type IndexShape,
  type NearestIndex,
  type NearestIndexes,
} from '../../../../env/nearest-index.ts'
import type { Metric } from '../../../../vector/distance/metric.ts'
import { toNumbers } from '../../../../vector/distance/to-numbers.ts'
import type { Field } from '../../../../vector/schema.ts'
import type { Proposer } from '../../../../vector/view/search-segment.ts'
import type { Segment } from '../../../../vector/view/segment.ts'
import type { ShardView } from '../../../../vector/view/shard-view.ts'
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

/** When an index pays off. The unit is the time that a scan takes for one vector component, about 0.4 ns. */
export type IndexThresholds = {
  /** A segment gets its first index at this many components. */
  readonly restNumbersMin: number
  /** One build adds about this many rows at most, so that searches use the finished part of a large load and a restart keeps it. */
  readonly stepRows: number
  readonly searchCostOf: Proposer['costOf']
}

/** The measurements are in docs/internals/design/0018-vectors-as-records-of-a-group.md. */
const THRESHOLDS: IndexThresholds = {
  restNumbersMin: 1_000_000,
  stepRows: 131_072,
  searchCostOf: (count, dimension) => (count + 16) * (6_000 + 2 * dimension),
}
/** Unindexed rows are added to an existing index from this share of `restNumbersMin` on, where scanning them costs as much as a search. */
const BESIDE_SHARE = 1 / 8
/** They must also be this share of the indexed rows, because the whole file is rewritten. */
const REST_SHARE_MIN = 1 / 256
/** While rows keep arriving, a build waits for five seconds' worth of them. */
const BUSY_LOOKS_MIN = 20
/** It also waits for a minute's worth, or for this share of the indexed rows if that is less. */
const BUSY_LOOKS_MAX = 240
const BUSY_REST_SHARE = 1 / 16
/** The backoff after a failed build, in polls. It starts at ten seconds and doubles up to about twenty minutes. */
const PAUSE_LOOKS = 40
const PAUSE_LOOKS_MAX = 5_000

export type IndexFolder = {
  readonly nearest: NearestIndexes
  readonly builder: IndexBuilder
  /** The path of a file in the folder. */
  readonly pathOf: (name: string) => string
  readonly names: () => readonly string[]
  readonly remove: (name: string) => void
}

type Ready = {
  readonly file: IndexFile
  readonly name: string
  readonly index: NearestIndex
  /** The segment that the index's row numbers refer to. */
  readonly segment: Segment
  /** Null: the builder measured good recall. */
  readonly check: RecallCheck
}
type Tracked = {
  readonly view: ShardView
  graphs: readonly Graph[]
  /** By segment and field. */
  readonly ready: Map<string, Ready>
  /** Index files from before the restart whose rows are not all loaded yet. */
  waiting: readonly IndexFile[]
  readonly pace: RowPace
  /** How to build next where 8-bit codes distorted the vectors, by segment and field: with a new quantiser, or without codes. */
  readonly fallbacks: Map<string, 'retrain' | 'unquantized'>
}

export class SegmentIndexes {
  readonly #folder: IndexFolder
  readonly #logger: Logger
  readonly #thresholds: IndexThresholds
  readonly #shards = new Map<ByteString, Tracked>()
  #isBuilding = false
  /** Failed builds since the last successful one. */
  #failures = 0
  #pauseLooks = 0

  constructor(folder: IndexFolder, logger: Logger, thresholds: Partial<IndexThresholds> = {}) {
    this.#folder = folder
    this.#logger = logger
    this.#thresholds = { ...THRESHOLDS, ...thresholds }
  }

  open(shard: ByteString, view: ShardView, graphs: readonly Graph[]): void {
    const prefix = hexOfShard(shard)
    const waiting = this.#folder.names().flatMap((name) => {
      const file = parseIndexFile(name)
      return file?.shard === prefix ? [file] : []
    })
    this.#shards.set(shard, {
      view,
      graphs,
      ready: new Map(),
      waiting,
      pace: new RowPace(),
      fallbacks: new Map(),
    })
  }

  change(shard: ByteString, graphs: readonly Graph[]): void {
    const tracked = this.#shards.get(shard)
    if (tracked !== undefined) tracked.graphs = graphs
  }

  close(shard: ByteString): void {
    for (const { index } of this.#shards.get(shard)?.ready.values() ?? []) index.close()
    this.#shards.delete(shard)
  }

  /** Call after applying batches: an index file from before the restart may now have all its rows. */
  applied(shard: ByteString): void {
    const tracked = this.#shards.get(shard)
    if (tracked !== undefined) this.#takeWaiting(tracked, false)
  }

  /** `isCalm`: no more rows are arriving, so a file whose rows are still missing is obsolete. */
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

  /** Removes the index files of the matching shards. */
  removeAbandoned(isAbandoned: (shard: ByteString) => boolean): void {
    for (const name of this.#folder.names()) {
      const shard = shardOfIndexFile(name)
      if (shard !== null && isAbandoned(shard)) this.#folder.remove(name)
    }
  }

  /** Null if no segment of the shard has an index. */
  proposerOf(shard: ByteString, expansion: number): Proposer | null {
    const tracked = this.#shards.get(shard)
    if (tracked === undefined || tracked.ready.size === 0) return null
    const usable = (segment: number, field: Field, metric: Metric, count: number) => {
      const ready = this.#readyOf(tracked, segment, field.id)
      if (ready === null || ready.file.metric !== metric) return null
      const factor = ready.check.expansionFactor
      if (factor === null) return null
      return { index: ready.index, covered: ready.file.rows, examined: factor * Math.max(count, expansion) }
    }
    return {
      costOf: this.#thresholds.searchCostOf,
      propose: (segment, field, metric, vector, count) => {
        const found = usable(segment, field, metric, count)
        if (found === null) return null
        const { rows } = found.index.search(toNumbers(field.type, vector), count, found.examined)
        return { rows, covered: found.covered }
      },
      proposeEach: (segment, field, metric, vectors, count, threads) => {
        const found = usable(segment, field, metric, count)
        if (found?.index.searchEach === undefined) return null
        const queries = vectors.map((vector) => toNumbers(field.type, vector))
        const candidates = found.index.searchEach(queries, count, found.examined, threads)
        return candidates.map(({ rows }) => ({ rows, covered: found.covered }))
      },
    }
  }

  /** Per field, the number of rows that are being indexed or soon will be. */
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

  /** Call periodically. Starts an index build if one is due. */
  look(): void {
    this.#pauseLooks = Math.max(0, this.#pauseLooks - 1)
    this.#checkRecall()
    for (const [shard, tracked] of this.#shards) {
      const { segments } = tracked.view
      tracked.pace.look(segments.reduce((sum, { count }) => sum + count, 0))
      const rowsPerLook = tracked.pace.expectedWithin(1)
      if (rowsPerLook === 0) this.#takeWaiting(tracked, true)
      this.#letGo(tracked)
      const isReloading = rowsPerLook > 0 && tracked.waiting.length > 0
      if (this.#isBuilding || this.#pauseLooks > 0 || isReloading) continue
      for (const [number, segment] of segments.entries())
        for (const graph of tracked.graphs)
          if (!this.#isBuilding && this.#isWorthIt(shard, number, segment, graph, rowsPerLook))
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

  /** Removes the indexes whose segment is gone, or that the collection no longer defines. */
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

  /** Removes the index if its segment was replaced, because the replacement numbers its rows differently. */
  #readyOf(tracked: Tracked, segment: number, field: number): Ready | null {
    const ready = tracked.ready.get(placeOf(segment, field))
    if (ready === undefined) return null
    if (ready.segment === tracked.view.segments[segment]) return ready
    this.#remove(tracked, ready)
    return null
  }

  #isWorthIt(
    shard: ByteString,
    number: number,
    segment: Segment,
    graph: Graph,
    rowsPerLook: number,
  ): boolean {
    const covered = this.#covered(shard, number, graph)
    const rest = segment.count - covered
    const numbers = rest * graph.field.dimension
    const { restNumbersMin } = this.#thresholds
    if (numbers < restNumbersMin * (covered === 0 ? 1 : BESIDE_SHARE)) return false
    const busyRestMin = Math.min(rowsPerLook * BUSY_LOOKS_MAX, covered * BUSY_REST_SHARE)
    return rest >= Math.max(covered * REST_SHARE_MIN, rowsPerLook * BUSY_LOOKS_MIN, busyRestMin)
  }

  #build(shard: ByteString, tracked: Tracked, number: number, segment: Segment, graph: Graph): void {
    const { field, metric } = graph
    const earlier = this.#readyOf(tracked, number, field.id)
    const place = placeOf(number, field.id)
    const fallback = tracked.fallbacks.get(place)
    const rows = tracked.view.recordEndFrom(
      number,
      this.#covered(shard, number, graph) + this.#thresholds.stepRows,
    )
    const isExtended = earlier?.file.metric === metric && fallback === undefined
    const contents = contentsOf(segment, field, isExtended ? earlier.file : null, rows)
    if (contents === null) return
    const { count, base, next } = contents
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
    // A larger index from before the restart may be adopted during the build.
    const isNeeded = (): boolean =>
      this.#shards.get(shard) === tracked &&
      tracked.view.segments[number] === segment &&
      rows >= this.#covered(shard, number, graph)
    this.#isBuilding = true
    this.#folder.builder
      .build(
        this.#folder.pathOf(name),
        shapeOf(file, field),
        () => (isNeeded() ? next() : null),
        base === null
          ? null
          : { path: this.#folder.pathOf(formatIndexFile(base)), shape: shapeOf(base, field) },
        fallback !== 'unquantized',
      )
      .then(({ selfRecall, isDistorted = false }) => {
        this.#failures = 0
        if (isDistorted) tracked.fallbacks.set(place, base === null ? 'unquantized' : 'retrain')
        else tracked.fallbacks.delete(place)
        if (isNeeded() && !isDistorted) this.#adopt(tracked, file, selfRecall)
        else this.#folder.remove(name)
      })
      .catch((error: unknown) => {
        if (!isNeeded()) return
        this.#pauseLooks = backoff(PAUSE_LOOKS, PAUSE_LOOKS_MAX, this.#failures)
        this.#failures += 1
        this.#logger.warning('index build failed; searches scan unindexed vectors until a retry succeeds', {
          error,
          failures: this.#failures,
        })
        // The base is corrupt, so the next build starts from scratch.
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
      const check = new RecallCheck(index, segment, graph, file.rows, selfRecall)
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

/** Null if the collection no longer defines this index. */
function graphOf({ graphs }: Tracked, file: IndexFile): Graph | null {
  return graphs.find(({ field, metric }) => field.id === file.field && metric === file.metric) ?? null
}

function shapeOf({ metric, count }: IndexFile, { dimension }: Field): IndexShape {
  return { metric, dimension, count }
}

function placeOf(segment: number, field: number): string {
  return `${segment}/${field}`
}
