/**
 * Derives the rate and the remaining time of one replica's recovery from samples of its progress, and decides whether it can
 * finish. Every measurement starts at the first sample, so a duration errs on the short side.
 */
import type { ReplicaRecovery } from '../../replica/group/replica-recovery.ts'

/** The rate and the remaining time are averages over about this long. */
const RATE_WINDOW_MS = 30_000
/** A recovery without progress for this long is stalled. It outlasts an election, and the restart of a sender. */
export const STALLED_MS = 60_000
/** A catch-up or replay whose remainder is no smaller than this long ago is outpaced. It outlasts a burst of writes. */
export const OUTPACED_MS = 180_000
/** The minimum interval between stored samples. It bounds their number, however often the status is read. */
const SAMPLE_INTERVAL_MS = 1_000

/**
 * Why a recovery cannot finish. `ReplicaRecovery` describes `disk-full` and `history-lost`.
 *
 * - `outpaced`: the group's writes arrive at least as fast as the replica catches up.
 * - `stalled`: the recovery makes no progress, for an unknown reason.
 */
export type RecoveryObstacle = NonNullable<ReplicaRecovery['obstacle']> | 'outpaced' | 'stalled'

export type RecoveryMeasurement = Pick<ReplicaRecovery, 'phase' | 'doneBytes' | 'remainingBytes'> & {
  /** Null until two samples of the phase exist. */
  readonly bytesPerSecond: number | null
  /** The estimated time until the phase ends. Null if the remainder is unknown or does not shrink. */
  readonly remainingMs: number | null
  /** The time since the last progress. */
  readonly stalledMs: number
  readonly obstacle: RecoveryObstacle | null
}

type Sample = Pick<ReplicaRecovery, 'doneBytes' | 'remainingBytes'> & { readonly atMs: number }

export class RecoveryMeter {
  /** Oldest first. All belong to the current phase, and the first is the newest one that is at least `OUTPACED_MS` old, if any is. */
  #samples: Sample[] = []
  #last: ReplicaRecovery | null = null
  #progressMs: number

  constructor(nowMs: number) {
    this.#progressMs = nowMs
  }

  /** Records a sample. */
  measure(report: ReplicaRecovery, nowMs: number): RecoveryMeasurement {
    const { phase, doneBytes } = report
    // A copy's total is the size of the compressed data on disk, so the copy can exceed it. Its remainder is then unknown.
    const remainingBytes = phase === 'copy' && report.remainingBytes === 0 ? null : report.remainingBytes
    const now = { atMs: nowMs, doneBytes, remainingBytes }
    const known = this.#record(report, now)
    const recent = this.#samples.findLast(({ atMs }) => nowMs - atMs >= RATE_WINDOW_MS) ?? this.#oldest
    const elapsedMs = nowMs - recent.atMs
    const isMeasurable = elapsedMs >= SAMPLE_INTERVAL_MS
    // Writes continue during a catch-up or a replay, so only the net change of the remainder predicts its end.
    const gainedBytes = phase === 'copy' ? doneBytes - recent.doneBytes : shrinkage(recent, now)
    const isFinite = isMeasurable && remainingBytes !== null && gainedBytes !== null && gainedBytes > 0
    const stalledMs = Math.round(nowMs - this.#progressMs)
    return {
      phase,
      doneBytes,
      remainingBytes,
      bytesPerSecond: isMeasurable ? Math.round(((doneBytes - recent.doneBytes) * 1_000) / elapsedMs) : null,
      remainingMs: isFinite ? Math.round((remainingBytes * elapsedMs) / gainedBytes) : null,
      stalledMs,
      obstacle:
        known ?? (stalledMs >= STALLED_MS ? 'stalled' : this.#isOutpaced(phase, now) ? 'outpaced' : null),
    }
  }

  get #oldest(): Sample {
    return this.#samples[0] as Sample
  }

  /** Returns the obstacle that the replica layer has reported. */
  #record(report: ReplicaRecovery, now: Sample): ReplicaRecovery['obstacle'] {
    const last = this.#last?.phase === report.phase ? this.#last : null
    // A new phase is no progress by itself: a repair without a sender alternates between two.
    if (last === null || report.doneBytes < last.doneBytes) this.#samples = []
    else if (hasAdvanced(last, report)) this.#progressMs = now.atMs
    // A full disk explains the wait so far, so the recovery gets a new period in which to resume.
    if (this.#last?.obstacle === 'disk-full' && report.obstacle === null) this.#progressMs = now.atMs
    const newest = this.#samples.at(-1)
    if (newest === undefined || now.atMs - newest.atMs >= SAMPLE_INTERVAL_MS) this.#samples.push(now)
    while (now.atMs - (this.#samples[1]?.atMs ?? now.atMs) >= OUTPACED_MS) this.#samples.shift()
    // A repair reports a lost history only until it discards the obsolete copy, but the next copy is in the same danger.
    const obstacle = report.obstacle ?? (last?.obstacle === 'history-lost' ? last.obstacle : null)
    this.#last = { ...report, obstacle }
    return obstacle
  }

  #isOutpaced(phase: ReplicaRecovery['phase'], now: Sample): boolean {
    if (phase === 'copy' || now.atMs - this.#oldest.atMs < OUTPACED_MS) return false
    return (shrinkage(this.#oldest, now) ?? 1) <= 0
  }
}

function hasAdvanced(from: ReplicaRecovery, to: ReplicaRecovery): boolean {
  return to.doneBytes > from.doneBytes || (to.signsOfProgress ?? 0) > (from.signsOfProgress ?? 0)
}

function shrinkage(from: Sample, to: Sample): number | null {
  return from.remainingBytes === null || to.remainingBytes === null
    ? null
    : from.remainingBytes - to.remainingBytes
}
