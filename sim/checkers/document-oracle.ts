/**
 * Checks the documents that workloads/document-clients.ts replaces. Each commit writes one version of a document, identified
 * by a serial number. A version consists of a key, rows and one queued job. The job also records the previous version, on
 * which the commit was conditional.
 */
import assert from 'node:assert/strict'
import type { Row } from '../workloads/rows/row-model.ts'

export const DOCUMENTS = 3
export const IDS_PER_DOCUMENT = 100
const ROWS_MAX = 4
/** The serial of a document that does not exist yet. */
export const NO_VERSION = 0

export type Job = { readonly document: number; readonly serial: number; readonly previous: number }
/** The keys and the jobs at one position of the log. */
export type KeyState = { readonly serials: readonly number[]; readonly jobs: readonly Job[] }

/**
 * Consecutive versions share some IDs, so a replacement both overwrites and deletes rows. Each row has a serial of its own, as
 * collection-rows.ts requires.
 */
export function rowsOfVersion(document: number, serial: number): readonly Row[] {
  const first = document * IDS_PER_DOCUMENT + (serial % 3)
  return Array.from({ length: serial === NO_VERSION ? 0 : 1 + (serial % ROWS_MAX) }, (_, at) => [
    first + at,
    serial * ROWS_MAX + at,
  ])
}

export class DocumentOracle {
  readonly #committed: number[] = []
  readonly #discarded = new Set<number>()
  readonly #seen = new Set<number>()
  readonly #existing = new Set<number>()

  get committed(): number {
    return this.#committed.length
  }

  /** The documents with an acknowledged version. None is ever deleted. */
  get existing(): ReadonlySet<number> {
    return new Set(this.#existing)
  }

  onCommitted({ document, serial }: Job): void {
    this.#committed.push(serial)
    this.#existing.add(document)
  }

  onDiscarded({ serial }: Job): void {
    assert(!this.#seen.has(serial), `version ${serial} was visible, although its commit failed`)
    this.#discarded.add(serial)
  }

  /** Checks a read of the keys and jobs. `committed` is the number of commits that were acknowledged before the read began. */
  checkKeys({ serials, jobs }: KeyState, committed: number): void {
    const latest = serials.map(() => NO_VERSION)
    const queued = new Set<number>()
    for (const { document, serial, previous } of jobs) {
      assert(!queued.has(serial), `the job of version ${serial} was queued twice`)
      assert.equal(previous, latest[document], `version ${serial} was committed although its check was stale`)
      this.#see(serial)
      queued.add(serial)
      latest[document] = serial
    }
    assert.deepEqual(serials, latest, 'the keys and the jobs name different versions')
    for (const serial of this.#committed.slice(0, committed))
      assert(queued.has(serial), `the acknowledged version ${serial} has no job`)
  }

  /** Returns the version of each document. `required`: the documents that the read must find. */
  checkRows(rows: readonly Row[], required: ReadonlySet<number>): readonly number[] {
    return Array.from({ length: DOCUMENTS }, (_, document) => {
      const own = rows.filter(([id]) => Math.floor(id / IDS_PER_DOCUMENT) === document)
      const serial = Math.floor((own[0]?.[1] ?? NO_VERSION) / ROWS_MAX)
      assert(serial !== NO_VERSION || !required.has(document), `a read found no row of document ${document}`)
      assert.deepEqual(
        own.toSorted(([left], [right]) => left - right),
        rowsOfVersion(document, serial),
        `the rows of document ${document} are not those of one version`,
      )
      this.#see(serial)
      return serial
    })
  }

  /**
   * Checks that a strong read of the rows, made between the key reads `before` and `after`, saw for each document a version
   * that was current in that interval.
   */
  checkAgreement(before: KeyState, serials: readonly number[], after: KeyState): void {
    for (const [document, serial] of serials.entries()) {
      const later = after.jobs.slice(before.jobs.length).filter((job) => job.document === document)
      const possible = [before.serials[document], ...later.map((job) => job.serial)]
      assert(
        possible.includes(serial),
        `document ${document} has the rows of version ${serial}, but its key and jobs name ${possible.join()}`,
      )
    }
  }

  #see(serial: number): void {
    assert(!this.#discarded.has(serial), `version ${serial} is visible, although its commit failed`)
    this.#seen.add(serial)
  }
}
