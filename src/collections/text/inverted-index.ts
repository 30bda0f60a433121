/**
 * The inverted index of one field of a segment: of an analyzed text field, where weights are term frequencies, or of a
 * sparse vector field, where each dimension is a term. It is derived from the column and never stored.
 *
 * A write only registers its rows. They are analyzed in steps, in the background or by the first read that needs them. Postings hold
 * document numbers (document-rows.ts). Those of deleted rows remain until compaction, but leave the statistics immediately.
 *
 * Failure model: a step that throws loses no work, and the next one retries.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, hasValue, type Rows } from '../column.ts'
import { DataType, type Field, type Schema } from '../schema.ts'
import type { Task } from '../task.ts'
import { type Analyzer, analyzerOf } from './analyzer.ts'
import { DocumentRows, NONE } from './document-rows.ts'
import { lowerBound, PostingLists, type Postings, PROBE_COST } from './posting-lists.ts'
import { NO_TERM, TermDictionary } from './term-dictionary.ts'
import { piecesOf } from './text-chunks.ts'
import { withCapacity } from './with-capacity.ts'

/** The live rows of a segment that have a value. */
export type Corpus = {
  readonly documentCount: number
  readonly tokenCount: number
  /** The number of rows that contain the term. */
  documentFrequency(term: string): number
}

export type TextColumn = Extract<Column, { readonly kind: 'texts' }>
/** Rows of a segment, with its inverted indexes by field id. */
export type IndexedRows = Rows & {
  readonly indexes?: ReadonlyMap<number, InvertedIndex>
  /** Each row's number in the segment, if the rows are a selection. */
  readonly numbers?: Uint32Array
}

/** The indexed column. */
export type TextSource = {
  readonly bytesAt: (row: number) => number
  readonly gather: (rows: Uint32Array) => Column
}

/** The first `count` rows, and a bitmap of the live ones. */
type Visibility = { readonly count: number; readonly alive: Uint8Array }

const NO_POSTINGS: Postings = { rows: new Uint32Array(0), weights: new Float32Array(0) }
const SPARSE_ITEM_BYTES = 8
/** The minimum length of a posting list whose deleted-row count is cached. Recounting a shorter list is cheaper than caching. */
const CACHED_POSTINGS_MIN = 1_024
/** The text that one step analyzes, and the documents or postings that one step copies or skips. */
const STEP_BYTES = 8 * 1024
const STEP_ITEMS = 16_384
/** Copying a term costs about as much as copying this many postings. */
const TERM_COST = 16
/** The assumed size of an index per byte of text, until it has analyzed `SAMPLE_BYTES`. A higher guess could refuse rows that fit. */
const BYTES_PER_TEXT_BYTE = 1 / 2
const SAMPLE_BYTES = 1024 * 1024

/** The flags of a document. */
const HAS_VALUE = 1
const DELETED = 2

export class InvertedIndex implements Corpus {
  readonly documents: DocumentRows = new DocumentRows()
  /** Null for sparse vectors. */
  readonly #analyzer: Analyzer | null
  readonly #source: TextSource
  readonly #dictionary = new TermDictionary()
  readonly #postings = new PostingLists()
  /** Terms in each document, repeats included. */
  #lengths = new Uint32Array(0)
  /** A document counts in the statistics if it has only `HAS_VALUE`, which its analysis sets. */
  #flags = new Uint8Array(0)
  #analyzedCount = 0
  #analyzedBytes = 0
  /** The size of the live texts that are not analyzed yet. */
  #pendingBytes = 0
  /** The analysis of a text that takes several steps. */
  #analysis: Task<void> | null = null
  #documentCount = 0
  #tokenCount = 0
  /** The deleted documents that have postings, in the order of their deletion. */
  #deletions = new Uint32Array(0)
  #deletionCount = 0
  /** For each long posting list, by term id: how many of the first `deletionCount` deleted documents it contains. */
  readonly #deletedPostings = new Map<number, { readonly deleted: number; readonly deletionCount: number }>()

  constructor(field: Field, source: TextSource) {
    this.#analyzer = field.analyzerParams === undefined ? null : analyzerOf(field)
    this.#source = source
  }

  get memoryBytes(): number {
    const own = this.#lengths.byteLength + this.#flags.byteLength + this.#deletions.byteLength
    return own + this.documents.memoryBytes + this.#dictionary.memoryBytes + this.#postings.memoryBytes
  }

  /** An estimate of the memory that analyzing the remaining rows will take. */
  get unbuiltBytes(): number {
    if (this.#analyzedBytes < SAMPLE_BYTES) return this.#pendingBytes * BYTES_PER_TEXT_BYTE
    return (
      (this.#pendingBytes * (this.#dictionary.memoryBytes + this.#postings.memoryBytes)) / this.#analyzedBytes
    )
  }

  /** The index serves snapshots of up to this many rows. */
  get analyzedCount(): number {
    return this.#analyzedCount
  }

  get documentCount(): number {
    return this.#documentCount
  }

  get tokenCount(): number {
    return this.#tokenCount
  }

  get lengths(): Uint32Array {
    return this.#lengths
  }

  postingsOf(term: string): Postings {
    const id = this.#dictionary.find(term)
    return id === NO_TERM ? NO_POSTINGS : this.#postings.of(id)
  }

  /** The rows of a snapshot of `count` rows that contain the term, ascending. Some may be dead. */
  rowsWith(term: string, count: number): Uint32Array {
    assert(count <= this.#analyzedCount, 'the index must cover the snapshot')
    return this.documents.rowsOf(this.postingsOf(term).rows, count)
  }

  /** All rows must be analyzed. */
  documentFrequency(term: string): number {
    const id = this.#dictionary.find(term)
    if (id === NO_TERM) return 0
    const { rows } = this.#postings.of(id)
    const cached = this.#deletedPostings.get(id)
    const deletionCount = this.#deletionCount
    const from = cached?.deletionCount ?? 0
    let deleted = cached?.deleted ?? 0
    if (from === deletionCount) return rows.length - deleted
    if ((deletionCount - from) * PROBE_COST < rows.length) {
      for (const document of this.#deletions.subarray(from, deletionCount))
        if (rows[lowerBound(rows, document)] === document) deleted += 1
    } else {
      deleted = 0
      for (let at = 0; at < rows.length; at++) if (this.#flags[rows[at] as number] !== HAS_VALUE) deleted += 1
    }
    if (rows.length >= CACHED_POSTINGS_MIN) this.#deletedPostings.set(id, { deleted, deletionCount })
    return rows.length - deleted
  }

  /** Recounts the statistics for a snapshot that later writes have overtaken. */
  corpusAt({ count, alive }: Visibility): Corpus {
    const isCounted = new Uint8Array(this.documents.count)
    let [documentCount, tokenCount] = [0, 0]
    for (let row = 0; row < count; row++) {
      const document = this.documents.documentOf(row)
      if (!hasValue(alive, row) || ((this.#flags[document] as number) & HAS_VALUE) === 0) continue
      isCounted[document] = 1
      documentCount += 1
      tokenCount += this.#lengths[document] as number
    }
    const documentFrequency = (term: string): number =>
      this.postingsOf(term).rows.reduce((sum, document) => sum + (isCounted[document] ?? 0), 0)
    return { documentCount, tokenCount, documentFrequency }
  }

  /** Registers the rows that were appended to the column since the last call. */
  extend({ count, alive }: Visibility): void {
    this.#lengths = withCapacity(this.#lengths, count)
    this.#flags = withCapacity(this.#flags, count)
    for (let row = this.documents.count; row < count; row++)
      if (hasValue(alive, row)) this.#pendingBytes += this.#source.bytesAt(row)
      else this.#flags[row] = DELETED
    this.documents.extend(count)
  }

  /** Gives a new row the postings of the row that it replaces, if their values are equal. Call before `delete(replaced)`. */
  inherit(replaced: number, row: number): void {
    const document = this.documents.documentOf(replaced)
    if (this.#flags[document] !== HAS_VALUE || this.#source.bytesAt(replaced) !== this.#source.bytesAt(row))
      return
    const both = this.#gather(Uint32Array.of(replaced, row))
    if (hasValue(both.validity, 1) && Buffer.compare(bytesAt(both, 0), bytesAt(both, 1)) === 0)
      this.#move(document, row)
  }

  delete(row: number): void {
    const document = this.documents.documentOf(row)
    if (this.documents.rowOf(document) !== row) return
    if (document >= this.#analyzedCount) this.#pendingBytes -= this.#source.bytesAt(row)
    if (this.#flags[document] === HAS_VALUE) this.#uncount(document)
    this.#flags[document] = (this.#flags[document] as number) | DELETED
  }

  /**
   * Analyzes some of the remaining rows, except those that are dead even in the `oldest` open snapshot. Throws a
   * `LanguageLibraryError` or the source's error.
   */
  step(oldest: Visibility): void {
    const analysis = this.#analysis ?? this.#analyzeBatch(oldest)
    this.#analysis = null
    if (analysis.next().done !== true) this.#analysis = analysis
  }

  /**
   * Fills the index of a compacted copy, whose rows so far are the `kept` rows of `original`, without analyzing them. Returns a
   * function to call for each row that is copied later, before any is deleted.
   */
  *copyFrom(original: InvertedIndex, kept: Uint32Array): Task<(originalRow: number, row: number) => void> {
    const analyzedCount = original.#analyzedCount
    const rows = new Uint32Array(original.documents.count).fill(NONE)
    for (let row = 0; row < kept.length; row++) rows[original.documents.documentOf(kept[row] as number)] = row
    // Documents keep their order, so the posting lists stay sorted.
    const numbers = new Uint32Array(analyzedCount).fill(NONE)
    for (let before = 0, document = 0; before < rows.length; before++) {
      if (before % STEP_ITEMS === 0) yield
      if (rows[before] === NONE) continue
      this.documents.assign(document, rows[before] as number)
      if (before < analyzedCount) {
        const isCounted = original.#flags[before] === HAS_VALUE
        if (isCounted) numbers[before] = document
        this.#complete(document, isCounted ? (original.#lengths[before] as number) : null)
      }
      document += 1
    }
    yield* this.#copyPostings(original, numbers)
    return (originalRow, row) => {
      const document = numbers[original.documents.documentOf(originalRow)] ?? NONE
      if (document !== NONE) this.#move(document, row)
    }
  }

  *#copyPostings(original: InvertedIndex, numbers: Uint32Array): Task<void> {
    const termCount = original.#dictionary.size
    for (let term = 0, work = 0; term < termCount; term++) {
      const length = lowerBound(original.#postings.of(term).rows, numbers.length)
      for (let from = 0; from < length; from += STEP_ITEMS) {
        const to = Math.min(length, from + STEP_ITEMS)
        this.#copyRun(original, term, numbers, from, to)
        work += TERM_COST + to - from
        if (work < STEP_ITEMS) continue
        work = 0
        yield
      }
    }
  }

  #copyRun(original: InvertedIndex, term: number, numbers: Uint32Array, from: number, to: number): void {
    const { rows, weights } = original.#postings.of(term)
    for (let at = from, id = NO_TERM; at < to; at++) {
      const document = numbers[rows[at] as number] as number
      if (document === NONE) continue
      if (id === NO_TERM) id = this.#dictionary.intern(original.#dictionary.termOf(term))
      this.#postings.add(id, document, weights[at] as number)
    }
  }

  *#analyzeBatch(oldest: Visibility): Task<void> {
    this.#analyzer?.load()
    const rows: number[] = []
    const endMax = Math.min(this.documents.count, this.#analyzedCount + STEP_ITEMS)
    let end = this.#analyzedCount
    for (let bytes = 0; end < endMax && bytes < STEP_BYTES; end++) {
      const row = this.documents.rowOf(end)
      if (row === NONE || (row < oldest.count && !hasValue(oldest.alive, row))) continue
      rows.push(row)
      bytes += this.#source.bytesAt(row)
    }
    const column = this.#gather(new Uint32Array(rows))
    for (const [at, row] of rows.entries()) {
      const document = this.documents.documentOf(row)
      this.#complete(
        document,
        hasValue(column.validity, at) ? yield* this.#analyze(document, column, at) : null,
      )
    }
    this.#analyzedCount = end
  }

  /** Returns the number of terms. */
  *#analyze(document: number, column: TextColumn, at: number): Task<number> {
    let length = 0
    const add = (term: string, weight: number): void => {
      this.#postings.add(this.#dictionary.intern(term), document, weight)
      length += 1
    }
    if (this.#analyzer === null) forEachDimension(bytesAt(column, at), add)
    else
      for (const piece of piecesOf(textAt(column, at), STEP_BYTES)) {
        this.#analyzer.forEachTerm(piece, (term) => add(term, 1))
        if (piece.length >= STEP_BYTES) yield
      }
    return length
  }

  /** Records that a document is analyzed. `length` is null if it has no value. */
  #complete(document: number, length: number | null): void {
    const bytes = this.#source.bytesAt(this.documents.rowOf(document))
    const flags = this.#flags[document] as number
    this.#analyzedCount = document + 1
    this.#analyzedBytes += bytes
    if (flags !== DELETED) this.#pendingBytes -= bytes
    if (length === null) return
    this.#flags[document] = flags | HAS_VALUE
    this.#lengths[document] = length
    this.#documentCount += 1
    this.#tokenCount += length
    if (flags === DELETED) this.#uncount(document)
  }

  #uncount(document: number): void {
    this.#documentCount -= 1
    this.#tokenCount -= this.#lengths[document] as number
    this.#deletions = withCapacity(this.#deletions, this.#deletionCount + 1)
    this.#deletions[this.#deletionCount++] = document
  }

  #move(document: number, row: number): void {
    this.documents.move(document, row)
    this.#pendingBytes -= this.#source.bytesAt(row)
  }

  #gather(rows: Uint32Array): TextColumn {
    const column = this.#source.gather(rows)
    assert(column.kind === 'texts', 'only texts and sparse vectors have an inverted index')
    return column
  }
}

/** True for sparse vector fields that clients write, and for text fields that a BM25 function or a filter searches. */
export function needsInvertedIndex({ fields }: Schema, field: Field): boolean {
  if (field.type === DataType.sparseFloatVector) return field.bm25 === undefined
  if (field.analyzerParams === undefined) return false
  return field.isMatchEnabled === true || fields.some(({ bm25 }) => bm25?.input === field.id)
}

/** Visits the non-zero dimensions of a sparse vector. A dimension's term is its index as two code units. */
export function forEachDimension(vector: Uint8Array, visit: (term: string, weight: number) => void): void {
  const view = new DataView(vector.buffer, vector.byteOffset, vector.length)
  for (let at = 0; at < vector.length; at += SPARSE_ITEM_BYTES) {
    const weight = view.getFloat32(at + 4, true)
    if (weight !== 0)
      visit(String.fromCharCode(view.getUint16(at, true), view.getUint16(at + 2, true)), weight)
  }
}

export function bytesAt({ offsets, values }: TextColumn, row: number): Uint8Array {
  return values.subarray(offsets[row], offsets[row + 1])
}

export function textAt({ offsets, values }: TextColumn, row: number): string {
  const start = offsets[row] as number
  return Buffer.from(
    values.buffer,
    values.byteOffset + start,
    (offsets[row + 1] as number) - start,
  ).toString()
}
