/** The rows that a request covers: live, unexpired, in its partitions, and passing its filter. */
import type { Filter } from '../filter/plan.ts'
import type { ReadTrace } from './read-plan.ts'

export type Choice = {
  /** Null: every row passes. */
  readonly filter: Filter | null
  /** Null: all partitions. */
  readonly partitions: ReadonlySet<number> | null
  /** Rows written before this Unix time have expired. Absent if rows do not expire. */
  readonly sinceSeconds?: number
  /** A larger result throws `NeedsMemory`. */
  readonly resultBytesMax?: number | undefined
  /** Called within long steps; throws if the read was cancelled. */
  readonly checkCancelled?: () => void
  /** Records how the read finds its rows. */
  readonly trace?: ReadTrace
}
