/** Decides, from the answers of the target group's replicas, when a slot move may freeze its slots. Pure. */
import { isWarm, WARMING_STALL_MS, type Warmth } from '../../common/warmth.ts'

/** How long the move waits for the other replicas once one is warm. Until they are, that one serves all reads. */
const STRAGGLER_MS = 5_000
/** A shortage must last this long, because a load retries once garbage has been collected. */
const SHORTAGE_MS = 10_000

export class TargetWarmUp {
  /** The state of the answers, and when it last changed. */
  #latest = { state: '', sinceMs: 0 }

  /** `answers` has null for each replica that did not answer. */
  judge(answers: readonly (Warmth | null)[], nowMs: number): 'warm' | 'warming' | 'stalled' | 'outOfMemory' {
    const known = answers.filter((answer) => answer !== null)
    const fitting = known.filter(({ outOfMemory }) => outOfMemory === 0)
    if (fitting.some(isWarm))
      return fitting.every(isWarm) || this.#durationMs('warm', nowMs) >= STRAGGLER_MS ? 'warm' : 'warming'
    if (fitting.length === 0 && known.length > answers.length / 2)
      return this.#durationMs('outOfMemory', nowMs) >= SHORTAGE_MS ? 'outOfMemory' : 'warming'
    return this.#durationMs(JSON.stringify(fitting), nowMs) >= WARMING_STALL_MS ? 'stalled' : 'warming'
  }

  #durationMs(state: string, nowMs: number): number {
    if (state !== this.#latest.state) this.#latest = { state, sinceMs: nowMs }
    return nowMs - this.#latest.sinceMs
  }
}
