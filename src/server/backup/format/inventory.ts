/**
 * Compares the backups that a cluster remembers with those that its location holds (docs/internals/design/backups.md#lost-backups). Pure.
 *
 * A store cannot report what it has lost entirely, so the control group remembers a sample of the stored backups. A backup of the sample
 * is lost if it is missing, although neither retention nor `backup delete` can have removed it.
 */
import type { Inventory } from '../../../state/machines/backup-history-machine.ts'
import { timeOfName } from './backup-name.ts'
import type { Manifest } from './manifest.ts'
import { manifestsOf, type StoredBackup } from './retention-rules.ts'

/** The sample is small, because every change of it is a log entry. */
const SAMPLE_SIZE = 8
/** Another node may have applied retention by a clock that is ahead by this much. */
const CLOCK_SKEW_MS_MAX = 60_000
/** A loss is reported for at least this long, so that a short `backup-keep` cannot hide it from the operator. */
const REPORT_MS_MIN = 86_400_000

/** What a node has just read from the scheduled location. */
export type Observation = Pick<Inventory, 'location' | 'history'> & {
  readonly backups: readonly StoredBackup[]
  /** The backups that `backup delete` has removed. */
  readonly deleted: readonly string[]
  readonly nowMs: number
  readonly keepMs: number
}

/** Returns the inventory that replaces `previous`. */
export function nextInventory(previous: Inventory | undefined, seen: Observation): Inventory {
  const { location, history, backups, deleted, nowMs } = seen
  const own = manifestsOf(backups, history)
  const next = { location, history, sample: sampleOf(own.map(({ name }) => name)) }
  if (previous?.location !== location) return next
  const stored = new Set(backups.map(({ name }) => name))
  const isMissing = (name: string): boolean => !stored.has(name) && !deleted.includes(name)
  // A new history may belong to a copy on another host, where the same path names another directory.
  const expected = previous.history === history ? previous.sample : []
  const lost = expected.filter((name) => isMissing(name) && !mayHaveExpired(name, own, nowMs))
  const known = remainingLoss(previous, seen, isMissing)
  if (lost.length === 0) return { ...next, ...(known && { loss: known }) }
  return { ...next, loss: { backups: sampleOf([...(known?.backups ?? []), ...lost].sort()), foundMs: nowMs } }
}

/** A loss ends when its backups are back, when the operator deletes the newest of them, or once they would all have expired. */
function remainingLoss(
  { loss }: Inventory,
  { deleted, nowMs, keepMs }: Observation,
  isMissing: (name: string) => boolean,
): Inventory['loss'] {
  if (loss === undefined || nowMs - loss.foundMs > Math.max(keepMs, REPORT_MS_MIN)) return undefined
  if (deleted.includes(loss.backups.at(-1) as string)) return undefined
  const backups = loss.backups.filter(isMissing)
  return backups.length === 0 ? undefined : { ...loss, backups }
}

/** Retention runs only after a later backup, with the period that this backup records. A period of 0 means that it did not run. */
function mayHaveExpired(name: string, stored: readonly Manifest[], nowMs: number): boolean {
  const takenMs = timeOfName(name)
  return stored.some(
    ({ madeMs, keepMs = 0 }) =>
      keepMs > 0 && madeMs > takenMs && takenMs + keepMs < Math.max(nowMs, madeMs) + CLOCK_SKEW_MS_MAX,
  )
}

/** The first name, the last one, and others at equal distances between them. */
function sampleOf(names: readonly string[]): readonly string[] {
  if (names.length <= SAMPLE_SIZE) return names
  const step = (names.length - 1) / (SAMPLE_SIZE - 1)
  return Array.from({ length: SAMPLE_SIZE }, (_, at) => names[Math.round(at * step)] as string)
}
