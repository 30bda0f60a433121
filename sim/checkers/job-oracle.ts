/**
 * Checks the jobs of a queue whose handlers commit their effects with `complete(job)`.
 *
 * An acknowledged job takes effect once, an unknown one at most once, and a refused one never. Only the last lease of a job can
 * complete it. Acknowledged jobs with one `orderKey` complete in the order of adding.
 */
import assert from 'node:assert/strict'
import type { PushOutcome } from './queue-oracle.ts'

/** The commit of one attempt at a job. */
export type Completion = readonly [job: number, token: number]

export type JobEffects = {
  /** In commit order. */
  readonly completions: readonly Completion[]
  /** By job. */
  readonly counters: readonly number[]
  readonly rows: readonly Completion[]
}

type AddedJob = { readonly orderKey: string | null; outcome: PushOutcome; lastToken: number }

export class JobOracle {
  readonly #jobs: AddedJob[] = []
  /** The job ID of each cron tick, by its logical time. */
  readonly #ticks = new Map<number, string>()

  get jobCount(): number {
    return this.#jobs.length
  }

  nextJob(orderKey: string | null): number {
    return this.#jobs.push({ orderKey, outcome: 'unknown', lastToken: 0 }) - 1
  }

  added(job: number, outcome: PushOutcome): void {
    this.#find(job).outcome = outcome
  }

  started(job: number, token: number): void {
    const added = this.#find(job)
    assert(token !== added.lastToken, `job ${job} started twice under one lease`)
    added.lastToken = Math.max(added.lastToken, token)
  }

  ticked(timeMs: number, id: string): void {
    assert((this.#ticks.get(timeMs) ?? id) === id, `the cron tick at ${timeMs} fired twice`)
    this.#ticks.set(timeMs, id)
  }

  /** Call when the queue is empty. */
  check({ completions, counters, rows }: JobEffects): void {
    const tokens = new Map(completions)
    for (const [job, { outcome }] of this.#jobs.entries()) {
      const expected = Number(outcome === 'unknown' ? tokens.has(job) : outcome === 'acknowledged')
      assert(counters[job] === expected, `the counter of ${outcome} job ${job} is ${counters[job]}`)
      assert(Number(tokens.has(job)) === expected, `the commit of job ${job} was applied in part`)
    }
    assert.deepEqual(
      rows.map(String).sort(),
      completions.map(String).sort(),
      'the rows differ from the completed jobs',
    )
    const latest = new Map<string, number>()
    for (const [job, token] of completions) {
      const { orderKey, outcome, lastToken } = this.#find(job)
      assert(token === lastToken, `job ${job} was completed under a lost lease`)
      if (orderKey === null || outcome !== 'acknowledged') continue
      assert(job > (latest.get(orderKey) ?? -1), `job ${job} completed after a later job of its orderKey`)
      latest.set(orderKey, job)
    }
  }

  #find(job: number): AddedJob {
    return this.#jobs[job] ?? assert.fail(`job ${job} was never added`)
  }
}
