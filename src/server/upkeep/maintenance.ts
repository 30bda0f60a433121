/**
 * Background maintenance of a data group, run by its leader: proposes the work that logical time has made due. All of
 * it goes through the log in small commands, so that every replica does the same and no client waits long. The number
 * of commands per round adapts to the backlog and to the duration of the last round.
 */

import { backoff } from '../../base/backoff.ts'
import { type Clock, logicalNowMs, setPollTimer, type Timer } from '../../env/clock.ts'
import type { Group } from '../../replica/group/group.ts'
import type { KvCommand, MaintenanceCommand } from '../../state/keys/command.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { SESSION_CLOCK_TOLERANCE_MS } from '../../state/keys/sessions/session.ts'
import { prefetchKeyCount } from './count-keys.ts'

type MaintenanceTask = {
  readonly command: MaintenanceCommand & { readonly limit: number }
  readonly everyMs: number
}

/** `limit` is the number of records per command. A command takes a few milliseconds, and other work runs in between. */
const TASKS: readonly MaintenanceTask[] = [
  { command: { kind: 'expireDue', limit: 200 }, everyMs: 100 },
  { command: { kind: 'collectGarbage', limit: 200 }, everyMs: 200 },
  { command: { kind: 'expireSessions', limit: 200 }, everyMs: 60_000 },
  { command: { kind: 'clearSlots', limit: 200 }, everyMs: 200 },
]
/** While there is no work, the poll interval backs off to this, because each poll reads from the engine. */
const IDLE_PAUSE_MS = 400
/**
 * Another round follows if each command processed at least 1 / `WORK_SHARE` of its limit. The state machine may stop short
 * of the limit even if more work is due.
 */
const WORK_SHARE = 8
/** The limit on commands per round, which is one log entry. The count doubles while there is more work. */
const ROUND_COMMANDS_MAX = 32
/** Client writes wait behind a round, so a round that took longer than this is followed by a smaller one. */
const ROUND_MS = 60
const COMMAND_BYTES = 16
/** How long a client is assumed to retry a write. */
const RETRIES_END_MS = 600_000

export class Maintenance {
  readonly #clock: Clock
  readonly #groups: () => Iterable<Group<KvCommand, Reply>>
  readonly #timers = new Set<Timer>()
  readonly #busy = new Set<string>()
  /** Tasks that have no work until `untilMs`, unless an entry is applied before then. */
  readonly #quiet = new Map<string, { readonly applied: number; readonly untilMs: number }>()
  /** The delay before each task's next poll. */
  readonly #pausesMs = new Map<MaintenanceTask, number>()
  /** Logical time minus monotonic time, at the last poll for idle sessions. The first poll assumes a jump during the downtime. */
  #originMs = Number.NEGATIVE_INFINITY
  #jumpedMs = 0
  #isStopped = false

  constructor(clock: Clock, groups: () => Iterable<Group<KvCommand, Reply>>) {
    this.#clock = clock
    this.#groups = groups
  }

  start(): void {
    for (const task of TASKS) this.#schedule(task)
  }

  stop(): void {
    this.#isStopped = true
    for (const timer of this.#timers) timer.cancel()
  }

  #schedule(task: MaintenanceTask): void {
    const pauseMs = this.#pausesMs.get(task) ?? task.everyMs
    const timer = setPollTimer(this.#clock, pauseMs, () => {
      this.#timers.delete(timer)
      if (this.#isStopped) return
      this.#pausesMs.set(task, Math.max(task.everyMs, backoff(pauseMs, IDLE_PAUSE_MS, 1)))
      const isDeferred = task.command.kind === 'expireSessions' && this.#hasJumpedRecently()
      for (const group of isDeferred ? [] : this.#groups()) {
        if (task.command.kind === 'expireDue') this.#prefetchKeyCount(group)
        if (group.isLeader) this.#poll(group, task)
      }
      this.#schedule(task)
    })
    this.#timers.add(timer)
  }

  /**
   * A clock that jumps a day ahead makes every session look idle. Once the clock is corrected, a retry could reopen a deleted
   * session and execute twice, so the sessions stay until those retries have ended.
   */
  #hasJumpedRecently(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const originMs = logicalNowMs(this.#clock) - nowMs
    if (originMs - this.#originMs > SESSION_CLOCK_TOLERANCE_MS) this.#jumpedMs = nowMs
    this.#originMs = originMs
    return nowMs - this.#jumpedMs < RETRIES_END_MS
  }

  #prefetchKeyCount(group: Group<KvCommand, Reply>): void {
    const name = `${group.id}/keyCount`
    if (this.#busy.has(name)) return
    this.#busy.add(name)
    prefetchKeyCount(group, () => this.#busy.delete(name))
  }

  /**
   * Checks whether work is due before proposing an entry. A stale local read is enough: at worst it causes a useless or
   * a slightly late entry, which is cheaper than several quorum rounds per second.
   */
  #poll(group: Group<KvCommand, Reply>, task: MaintenanceTask): void {
    const name = `${group.id}/${task.command.kind}`
    const applied = group.store.applied.position.index
    const quiet = this.#quiet.get(name)
    if (quiet?.applied === applied && logicalNowMs(this.#clock) < quiet.untilMs) return
    if (this.#busy.has(name)) return
    this.#busy.add(name)
    group.peek(task.command, {
      reply: (waiting) => {
        if (Array.isArray(waiting)) this.#quiet.set(name, { applied, untilMs: Number(waiting[1]) })
        if (waiting === 0 || Array.isArray(waiting)) this.#busy.delete(name)
        else {
          this.#pausesMs.set(task, task.everyMs)
          this.#work(group, task, name)
        }
      },
      fail: () => this.#busy.delete(name),
    })
  }

  /** Runs rounds until a command finds little work. */
  #work(group: Group<KvCommand, Reply>, task: MaintenanceTask, name: string, commands = 1): void {
    const { limit } = task.command
    const beginMs = this.#clock.monotonicMs()
    let missing = commands
    let isMore = true
    const end = (isFull: boolean): void => {
      missing -= 1
      isMore &&= isFull
      if (missing > 0) return
      if (!isMore || !group.isLeader || this.#isStopped) {
        this.#busy.delete(name)
        return
      }
      const tookMs = this.#clock.monotonicMs() - beginMs
      this.#work(group, task, name, nextRound(commands, tookMs))
    }
    for (let at = 0; at < commands; at++) {
      group.propose(task.command, COMMAND_BYTES, {
        reply: (done) => end(typeof done === 'number' && done >= limit / WORK_SHARE),
        fail: () => end(false),
      })
    }
  }
}

function nextRound(commands: number, tookMs: number): number {
  if (tookMs > ROUND_MS) return Math.max(1, commands >> 1)
  return Math.min(ROUND_COMMANDS_MAX, commands * 2)
}
