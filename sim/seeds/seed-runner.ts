/**
 * Runs seeds in this process, or in a child process to use another core.
 *
 * A failed seed is a normal outcome. A child that exits without an outcome, for example out of memory, is an
 * error of its runner and is not attributed to a seed.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { runSeed } from './run-seed.ts'
import type { PlanLimits } from './seed-plan.ts'
import type { SeedResult } from './seed-result.ts'
import { SeedFailure } from './seed-result.ts'
import { V8_FLAGS } from './v8-flags.ts'

export type SeedOutcome =
  | { readonly kind: 'passed'; readonly seed: number; readonly result: SeedResult }
  | {
      readonly kind: 'failed'
      readonly seed: number
      readonly message: string
      readonly timeline: string
      /** The stack of the error that failed the seed. */
      readonly stack: string
    }

export type SeedRequest = { readonly seed: number; readonly limits: PlanLimits }

/** Runs one seed at a time. */
export interface SeedRunner {
  run(seed: number, limits?: PlanLimits): Promise<SeedOutcome>
  close(): void
}

export function createRunners(jobs: number): readonly SeedRunner[] {
  assert(Number.isSafeInteger(jobs) && jobs >= 1, `--jobs ${jobs}: expected a positive integer`)
  if (jobs === 1) return [{ run: outcomeOf, close: () => undefined }]
  return Array.from({ length: jobs }, () => new ProcessRunner())
}

/** Reruns each passing seed, and fails it unless the trace hash and all counts are the same. */
export function twice(runner: SeedRunner): SeedRunner {
  return {
    close: () => runner.close(),
    run: async (seed, limits) => {
      const first = await runner.run(seed, limits)
      if (first.kind === 'failed') return first
      const second = await runner.run(seed, limits)
      if (isDeepStrictEqual(first, second)) return first
      const timeline = [first, second].map((outcome) => JSON.stringify(outcome)).join('\n')
      return { kind: 'failed', seed, message: `two runs of seed ${seed} differ`, timeline, stack: '' }
    },
  }
}

export async function outcomeOf(seed: number, limits: PlanLimits = {}): Promise<SeedOutcome> {
  try {
    return { kind: 'passed', seed, result: await runSeed(seed, limits) }
  } catch (error) {
    return failureOf(error)
  }
}

/** Rethrows any error that is not a `SeedFailure`. */
export function failureOf(error: unknown): Extract<SeedOutcome, { kind: 'failed' }> {
  if (!(error instanceof SeedFailure)) throw error
  const { seed, message, timeline, cause } = error
  return { kind: 'failed', seed, message, timeline, stack: cause instanceof Error ? (cause.stack ?? '') : '' }
}

class ProcessRunner implements SeedRunner {
  readonly #child: ChildProcess = fork(path.join(import.meta.dirname, 'seed-worker.ts'), {
    // This process's flags, without those of the test runner.
    execArgv: [...process.execArgv.filter((flag) => !flag.startsWith('--test')), ...V8_FLAGS],
  })
  #waiting: { resolve(outcome: SeedOutcome): void; reject(error: Error): void } | null = null
  #end: string | null = null

  constructor() {
    this.#child.on('message', (outcome) => {
      this.#waiting?.resolve(outcome as SeedOutcome)
      this.#waiting = null
    })
    this.#child.on('exit', (code, signal) => {
      this.#end = `a seed worker exited with ${signal ?? code}`
      this.#waiting?.reject(new Error(this.#end))
      this.#waiting = null
    })
  }

  run(seed: number, limits: PlanLimits = {}): Promise<SeedOutcome> {
    assert(this.#waiting === null, 'one seed at a time')
    return new Promise((resolve, reject) => {
      if (this.#end !== null) return reject(new Error(`${this.#end}, before seed ${seed}`))
      this.#waiting = { resolve, reject }
      this.#child.send({ seed, limits } satisfies SeedRequest)
    })
  }

  close(): void {
    if (this.#end === null) this.#child.disconnect()
  }
}
