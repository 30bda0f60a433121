/** Warns about reads that scanned many rows for lack of a scalar index. It logs field names, never filter values. */
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ReadPlan } from '../../../vector/view/read-plan.ts'

/** Within this interval, each combination of a collection and fields is logged once. */
const INTERVAL_MS = 600_000
const WARNINGS_PER_INTERVAL_MAX = 32
const FIELDS_MAX = 8

export class SlowScanLog {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #logged = new Set<string>()
  #intervalEndMs = 0

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock
    this.#logger = logger
  }

  record(collection: string, { rowsExamined, unindexed }: ReadPlan): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs >= this.#intervalEndMs) {
      this.#logged.clear()
      this.#intervalEndMs = nowMs + INTERVAL_MS
    }
    const fields = unindexed.slice(0, FIELDS_MAX).join(', ')
    const key = `${collection} ${fields}`
    if (this.#logged.has(key) || this.#logged.size >= WARNINGS_PER_INTERVAL_MAX) return
    this.#logged.add(key)
    this.#logger.warning('slow full scan; consider an index on one of these fields', {
      collection,
      fields,
      rowsExamined,
    })
  }
}
