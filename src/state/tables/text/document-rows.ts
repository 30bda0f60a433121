/**
 * Maps the documents of an inverted index to the rows of its segment. Each appended row starts as the document of the same number.
 * A row that replaces one with the same text takes over that row's document instead, so the postings need no change.
 *
 * The first n rows of a snapshot refer only to the first n documents.
 */
import { lowerBound, PROBE_COST } from './posting-lists.ts'
import { withCapacity } from './with-capacity.ts'

/** No row, or no document. */
export const NONE = 0xffff_ffff

export class DocumentRows {
  #documents = new Uint32Array(0)
  /** The newest row of each document. */
  #rows = new Uint32Array(0)
  /** The row from which each row took its document. An open snapshot may still see that one. */
  #previous = new Uint32Array(0)
  #count = 0
  /** From this row on, each row has the document of its own number. */
  #movedEnd = 0

  get count(): number {
    return this.#count
  }

  get memoryBytes(): number {
    return 3 * this.#rows.byteLength
  }

  documentOf(row: number): number {
    return this.#documents[row] as number
  }

  /** `NONE` for the unused document of a row that took over another. */
  rowOf(document: number): number {
    return this.#rows[document] as number
  }

  extend(count: number): void {
    this.#documents = withCapacity(this.#documents, count)
    this.#rows = withCapacity(this.#rows, count)
    this.#previous = withCapacity(this.#previous, count).fill(NONE, this.#count, count)
    for (; this.#count < count; this.#count++) this.assign(this.#count, this.#count)
  }

  assign(document: number, row: number): void {
    this.#documents[row] = document
    this.#rows[document] = row
    if (document !== row) this.#movedEnd = Math.max(this.#movedEnd, row + 1)
  }

  /** Exchanges the documents of `row` and of the row of `document`. Neither may have postings, and every snapshot must include both rows. */
  swap(document: number, row: number): void {
    const [vacated, displaced] = [this.documentOf(row), this.rowOf(document)]
    if (displaced === NONE) this.#rows[vacated] = NONE
    else this.assign(vacated, displaced)
    this.assign(document, row)
  }

  /** Hands a document over to a newly appended row. */
  move(document: number, row: number): void {
    this.#previous[row] = this.rowOf(document)
    this.#rows[row] = NONE
    this.assign(document, row)
  }

  /** The row of each document in a snapshot of `count` rows. Valid until the next change. */
  rowsAt(count: number): Uint32Array {
    if (this.#movedEnd <= count) return this.#rows
    const rows = this.#rows.slice(0, this.#count)
    for (let row = this.#movedEnd - 1; row >= count; row--)
      rows[this.documentOf(row)] = this.#previous[row] as number
    return rows
  }

  /** The documents of ascending rows of one snapshot, ascending. */
  documentsOf(rows: Uint32Array): Uint32Array {
    return this.#movedEnd === 0 ? rows : rows.map((row) => this.documentOf(row)).sort()
  }

  /** The rows of ascending documents in a snapshot of `count` rows, ascending. */
  rowsOf(documents: Uint32Array, count: number): Uint32Array {
    const rows = documents.slice(0, lowerBound(documents, count))
    if (this.#movedEnd === 0) return rows
    for (let at = 0; at < rows.length; at++) {
      let row = this.rowOf(rows[at] as number)
      while (row >= count) row = this.#previous[row] as number
      rows[at] = row
    }
    return rows.sort()
  }

  /** Whether the row's document is among the ascending `documents`. */
  isAmong(documents: Uint32Array, row: number): boolean {
    const document = this.documentOf(row)
    return documents[lowerBound(documents, document)] === document
  }

  /** Increments `counts[i]` if the document of row `start + i` is among the ascending `documents`. */
  tally(documents: Uint32Array, start: number, counts: Uint32Array): void {
    const end = start + counts.length
    const candidates =
      start < this.#movedEnd
        ? documents
        : documents.subarray(lowerBound(documents, start), lowerBound(documents, end))
    if (candidates.length > PROBE_COST * counts.length) {
      for (let at = 0; at < counts.length; at++)
        if (this.isAmong(candidates, start + at)) counts[at] = (counts[at] as number) + 1
      return
    }
    for (let at = 0; at < candidates.length; at++) {
      let row = this.rowOf(candidates[at] as number)
      for (; row !== NONE && row >= start; row = this.#previous[row] as number)
        if (row < end) counts[row - start] = (counts[row - start] as number) + 1
    }
  }
}
