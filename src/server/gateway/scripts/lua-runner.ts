/**
 * Runs one Lua job to its end without blocking the event loop.
 *
 * A job first runs inline with a small budget, and restarts after each cache miss. If it exceeds the budget or
 * keeps missing, it restarts in the background, where it has `SCRIPT_TIMEOUT_MS`. A background attempt continues after
 * wrongly assuming that a record is absent (batch-state.ts), to discover the other records that the job reads, and is then
 * repeated. Restarts are safe because the writes of an attempt are only staged.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { USER_TEXT_FIELD } from '../../../env/logger.ts'
import type { LuaJob, LuaOutcome, LuaRuntime } from '../../../env/lua.ts'
import { type ErrorReply, error, type Reply } from '../../../state/keys/reply.ts'
import { type BatchState, CANCELLED } from './batch-state.ts'
import type { ScriptCalls } from './script-calls.ts'

/** The CPU time limit of one attempt. It is not wall time, so that other clients and a busy host do not shorten it. */
const SCRIPT_TIMEOUT_MS = 5_000
/** The wall time limit of all attempts together. Gateways extend the timeouts of the waiting writes by at most 50 s. */
const WALL_MS_MAX = 30_000
const INLINE_ATTEMPTS_MAX = 16
/** Time in commands is not metered as fuel, so the clock is read after this many calls. */
const CALLS_PER_CLOCK_READ = 32
const INLINE_MS_MAX = 20
/** Bounds a loop of calls where the clock does not advance, as in the simulator. */
const INLINE_CALLS_MAX = 10_000
/**
 * Limits on the number and total duration of background attempts that assume uncached records to be absent. The final
 * attempt makes no assumptions.
 */
const DISCOVERY_ATTEMPTS_MAX = 3
const DISCOVERY_MS_MAX = 3_000
/**
 * Discovery continues past `DISCOVERY_MS_MAX` while it pays off, because without it each record costs a fetch: an attempt until it
 * has run this long without finding a record, and a further attempt if the last one found `DISCOVERED_RECORDS_MIN`.
 */
const DISCOVERY_STALL_MS = 500
const DISCOVERED_RECORDS_MIN = 1_000
const CANCEL_POLL_MS = 50
const LOG_LEVELS = ['debug', 'debug', 'info', 'warning'] as const

const TIMED_OUT = error(`ERR Script killed after ${SCRIPT_TIMEOUT_MS / 1000} seconds; nothing was changed`)
const WALL_TIMED_OUT = error(`ERR Script killed after ${WALL_MS_MAX / 1000} seconds; nothing was changed`)
const LOAD_TIMED_OUT = error('ERR Error registering functions: ERR FUNCTION LOAD timeout')
const KILLED = error('ERR Script killed by user with SCRIPT KILL; nothing was changed')

export type LuaWorld = { readonly lua: LuaRuntime; readonly clock: Clock; readonly logger: Logger }

/** `calls` is null if the job was aborted and has no effects. */
export type JobResult = { readonly reply: Reply; readonly calls: ScriptCalls | null }

/** Lines are logged when the attempt has ended, so that a restart does not repeat them. */
type LogLine = readonly [level: number, message: ByteString]

export class LuaRunner {
  readonly #world: LuaWorld
  readonly #background = new Set<(reason: ErrorReply) => void>()

  constructor(world: LuaWorld) {
    this.#world = world
  }

  /** Stops the background jobs. False if there are none. */
  kill(): boolean {
    for (const stop of this.#background) stop(KILLED)
    return this.#background.size > 0
  }

  /** `begin` starts a new attempt. */
  async run(job: LuaJob, state: BatchState, begin: () => ScriptCalls): Promise<JobResult> {
    for (let attempt = 0; attempt < INLINE_ATTEMPTS_MAX; attempt++) {
      const result = this.#runInline(job, begin())
      if (typeof result !== 'string') return result
      await state.verify()
      if (result === 'overBudget') break
    }
    const { clock } = this.#world
    const firstMs = clock.monotonicMs()
    for (let attempt = 0; ; attempt++) {
      const paysOff =
        clock.monotonicMs() - firstMs < DISCOVERY_MS_MAX || state.wrongAssumptions >= DISCOVERED_RECORDS_MIN
      const mayAssume = attempt < DISCOVERY_ATTEMPTS_MAX && paysOff
      state.beginAttempt(mayAssume ? 'optimistic' : 'strict')
      const result = await this.#runInBackground(job, state, begin(), firstMs)
      if (result === null) continue
      // Make no more assumptions in this batch: a wrong one would restart it, and a long job is too costly to repeat.
      state.beginAttempt('strict')
      return result
    }
  }

  #runInline(job: LuaJob, calls: ScriptCalls): JobResult | 'missed' | 'overBudget' {
    const { lua, clock } = this.#world
    const lines: LogLine[] = []
    const endMs = clock.monotonicMs() + INLINE_MS_MAX
    let count = 0
    let hasMissed = false
    const outcome = lua.run(job, {
      call: (args) => {
        count += 1
        if (count % CALLS_PER_CLOCK_READ === 0 && (count > INLINE_CALLS_MAX || clock.monotonicMs() > endMs))
          return undefined
        const reply = calls.call(args)
        hasMissed = reply === undefined
        return calls.abort === null ? reply : undefined
      },
      log: (...line) => lines.push(line),
    })
    if (outcome.kind === 'stopped' && calls.abort === null) return hasMissed ? 'missed' : 'overBudget'
    return this.#resultOf(job, outcome, calls, lines)
  }

  /** Null if the attempt made a wrong assumption. `firstMs` is the start of the first attempt. */
  async #runInBackground(
    job: LuaJob,
    state: BatchState,
    calls: ScriptCalls,
    firstMs: number,
  ): Promise<JobResult | null> {
    const { lua, clock } = this.#world
    const lines: LogLine[] = []
    let calling: Promise<unknown> = Promise.resolve()
    const tryCall = (args: readonly ByteString[]): Reply | undefined => {
      if (state.isCancelled) throw CANCELLED
      if (state.hasManyAssumptions) return undefined
      const reply = calls.abort ?? calls.call(args)
      if (calls.abort !== null) running.stop()
      return reply
    }
    const running = lua.runInBackground(job, {
      call: (args) => {
        const reply = tryCall(args)
        if (reply !== undefined) return reply
        const fetched = state.fetch().then(() => state.settle(() => tryCall(args)))
        calling = fetched
        return fetched
      },
      log: (...line) => lines.push(line),
    })
    const stop = (reason: ErrorReply): void => {
      calls.abort ??= reason
      running.stop()
    }
    const beginMs = clock.monotonicMs()
    let discovered = { records: 0, atRunMs: 0 }
    // The watchdog also verifies assumptions, because a wrong one can send the job into a loop that makes no Redis calls.
    const watch = async (): Promise<void> => {
      const nowMs = clock.monotonicMs()
      const runMs = running.cpuMs?.() ?? nowMs - beginMs
      if (state.wrongAssumptions > discovered.records)
        discovered = { records: state.wrongAssumptions, atRunMs: runMs }
      const isStalled =
        state.hasWrongAssumption &&
        nowMs - firstMs >= DISCOVERY_MS_MAX &&
        runMs - discovered.atRunMs >= DISCOVERY_STALL_MS
      if (state.isCancelled || isStalled || runMs >= SCRIPT_TIMEOUT_MS) stop(TIMED_OUT)
      else if (nowMs - firstMs >= WALL_MS_MAX) stop(WALL_TIMED_OUT)
      else await state.fetchPart()
    }
    const stopPolling = poll(clock, watch, () => running.stop())
    this.#background.add(stop)
    const [ended] = await Promise.allSettled([running.outcome])
    // A stopped job may leave a fetch in flight. If that fails, `fetch` below repeats it and throws.
    await Promise.allSettled([calling])
    this.#background.delete(stop)
    await stopPolling()
    state.resume()
    await state.fetch()
    // A wrong assumption can also surface as a failed assertion.
    if (state.hasWrongAssumption && calls.abort !== KILLED) return null
    if (ended.status === 'rejected') throw ended.reason
    return this.#resultOf(job, ended.value, calls, lines)
  }

  #resultOf(job: LuaJob, outcome: LuaOutcome, calls: ScriptCalls, lines: readonly LogLine[]): JobResult {
    const { logger } = this.#world
    const { sha } = job.code
    for (const [level, text] of lines)
      logger[LOG_LEVELS[level] ?? 'info']('script message', { sha, [USER_TEXT_FIELD]: text })
    if (calls.abort === TIMED_OUT || calls.abort === WALL_TIMED_OUT) {
      const timeoutMs = calls.abort === TIMED_OUT ? SCRIPT_TIMEOUT_MS : WALL_MS_MAX
      logger.warning('a script timed out', { sha, timeoutMs })
      if (job.kind === 'register') return { reply: LOAD_TIMED_OUT, calls: null }
    }
    if (calls.abort !== null) return { reply: calls.abort, calls: null }
    if (outcome.kind === 'reply') return { reply: outcome.reply, calls }
    const reason = outcome.kind === 'crashed' ? outcome.reason.replaceAll(/\s+/g, ' ') : 'it was stopped'
    return { reply: error(`ERR Script failed: ${reason}; nothing was changed`), calls: null }
  }
}

/** Repeats `check` until it fails or the returned function is called, which then throws the failure. */
function poll(clock: Clock, check: () => Promise<void>, onFailure: () => void): () => Promise<void> {
  let checking = Promise.resolve()
  let isOver = false
  const arm = (): Timer =>
    clock.setTimer(CANCEL_POLL_MS, () => {
      checking = check()
      checking.then(() => {
        if (!isOver) timer = arm()
      }, onFailure)
    })
  let timer = arm()
  return () => {
    isOver = true
    timer.cancel()
    return checking
  }
}
