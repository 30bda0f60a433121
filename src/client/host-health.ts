/**
 * Decides which hosts are healthy, and when a waiting call leaves its host (docs/internals/design/client-health.md).
 *
 * A slow reply does not show that a host is sick: the call may be long, or the whole cluster busy. So the client probes the
 * host, and a call leaves only if another host, a witness, keeps serving the groups that this one does not. A probe includes
 * a linearizable read, so no host is a witness during an election or while the leader stalls. The evidence is counted in
 * probes, so a stall of this process adds none.
 */
import { type HealthReport, LARGE_WRITE_BYTES } from '../base/health-report.ts'
import { CONTROL_GROUP } from '../base/ids.ts'
import type { Clock, Timer } from '../env/clock.ts'
import { startPeriodicTask } from '../env/periodic-task.ts'
import { checkIntervalMs, listenIntervalMs, type ResolvedPolicy, reportLimitMs } from './policy.ts'

export interface Endpoint {
  readonly name: string
  /** Increases while a probe may be queued behind a large request or reply on a working connection. */
  readonly backlogSignals?: number
  /**
   * Resolves with the host's report, which it makes within `withinMs`. If the client cannot ask for one, the probe
   * resolves with null when the node can serve a read. Every endpoint applies a timeout, so a probe always completes.
   */
  probe(withinMs: number): Promise<HealthReport | null>
}

/** The data group that a call needs besides the control group. Null: it may need any. */
export type NeededGroup = number | null

/** A call without a reply, or a listener: a subscription or blocking command. */
export type Waiter<Host> = {
  readonly group: NeededGroup
  /** When the call was sent. Null for a listener, whose wait is normal. */
  readonly sentMs: number | null
  /** The shortest time that the evidence against the host must span. */
  readonly spanMsMin?: number
  /** The size of the request. A large one delays the probes of its own host, and is costly to send again. */
  readonly bytes?: number | undefined
  /** Called after each probe while there are witnesses against the host, until the watch is cancelled. */
  readonly leave: (witnesses: readonly Host[]) => void
}

type Work = Omit<Waiter<never>, 'leave'>

type Result = {
  readonly report: HealthReport | null | 'failed'
  readonly startedMs: number
  readonly endedMs: number
}

type HostRecord<Host> = {
  /** The latest `RESULTS_KEPT` results, oldest first. */
  readonly results: Result[]
  last: Result
  /** The median duration of the probes in `results` that found no fault. Null if there has been none. */
  usualMs: number | null
  /** The shortest call that the host has answered, up to `UNKNOWN_PROBE_MS`. It replaces `usualMs` while that is null. */
  fastestCallMs: number
  /** The start of the probe in progress, and since when the host has shown no sign that it is only queued. */
  pending: { readonly startedMs: number; missedSinceMs: number; backlogSignals: number | undefined } | null
  /** There is a witness against the probe in progress. */
  isOverdue: boolean
  /** The start of the latest probe that found more faults than the one before it. */
  worsenedMs: number
  /** The start of the first probe since the last one that found no fault. */
  unconfirmedSinceMs: number | null
  readonly waiters: Set<Waiter<Host>>
}

/** A witness has done better in this many consecutive probes, which span as many of the other host's usual probe times. */
const WITNESS_PROBES = 3
const RESULTS_KEPT = 7
/** The usual probe time of a host that has answered neither a probe nor a call yet. It may be far away, and needs a connection first. */
const UNKNOWN_PROBE_MS = 250
/** A long call costs more to repeat, so the evidence must also span half of its age, up to this time. */
const LONG_CALL_WAIT_MS_MAX = 1_000
/** A host that keeps a call waiting is probed at every second check. */
const CHECKS_PER_PROBE = 2
/** A timer can fire slightly early, which must not cost a whole interval. */
const TIMER_TOLERANCE = 0.9
/** A host is slow if its probes usually take twice the hedge delay, and this many times as long as those of another host. */
const SLOW_PROBE_FACTOR = 4
/** The faults of a host that fails its probe: more than any report can list. */
const UNREACHABLE = Number.MAX_SAFE_INTEGER
const NEVER = Number.NEGATIVE_INFINITY

export class HostHealth<Host extends Endpoint> {
  /** The latest report of any host that serves the control group, and so knows the current placement. */
  latestReport: HealthReport | null = null
  readonly #records = new Map<Host, HostRecord<Host>>()
  readonly #clock: Pick<Clock, 'monotonicMs' | 'setTimer'>
  readonly #policy: ResolvedPolicy
  readonly #checkMs: number
  /** Runs only while there are waiters. */
  #timer: Timer | null = null

  constructor(
    hosts: readonly Host[],
    policy: ResolvedPolicy,
    clock: Pick<Clock, 'monotonicMs' | 'setTimer'>,
  ) {
    this.#clock = clock
    this.#policy = policy
    this.#checkMs = checkIntervalMs(policy)
    for (const host of hosts)
      this.#records.set(host, {
        results: [],
        last: { report: null, startedMs: NEVER, endedMs: NEVER },
        usualMs: null,
        fastestCallMs: UNKNOWN_PROBE_MS,
        pending: null,
        isOverdue: false,
        worsenedMs: NEVER,
        unconfirmedSinceMs: null,
        waiters: new Set(),
      })
  }

  /** The number of needed groups that the host is known not to serve. */
  faultsOf(host: Host, group: NeededGroup): number {
    const { isOverdue, last } = this.#recordOf(host)
    return isOverdue ? UNREACHABLE : faultsIn(last, group)
  }

  /** For how long every probe of the host has found a fault or gone unanswered. */
  faultyForMs(host: Host): number {
    const { unconfirmedSinceMs } = this.#recordOf(host)
    return unconfirmedSinceMs === null ? 0 : this.#clock.monotonicMs() - unconfirmedSinceMs
  }

  /** Null if no host claims to lead the group. */
  leaderOf(group: NeededGroup): Host | null {
    let leader: Host | null = null
    let leaderTerm = 0
    for (const [host, { last }] of this.#records) {
      const term = last.report === 'failed' ? undefined : last.report?.leads.find(([id]) => id === group)?.[1]
      if (term === undefined || term <= leaderTerm) continue
      leader = host
      leaderTerm = term
    }
    return leader
  }

  /** Probes the host until the result is cancelled, and the other hosts too while that one is in doubt. */
  watch(host: Host, waiter: Waiter<Host>): Timer {
    // A sole host has no alternative, so its health decides nothing.
    if (this.#records.size === 1) return { cancel: () => {} }
    const { waiters } = this.#recordOf(host)
    waiters.add(waiter)
    this.#timer ??= startPeriodicTask(this.#clock, this.#checkMs, () => this.#check())
    if (waiter.sentMs !== null) this.#probe(host, this.#checkMs)
    const cancel = (): void => {
      waiters.delete(waiter)
      for (const record of this.#records.values()) if (record.waiters.size > 0) return
      this.#timer?.cancel()
      this.#timer = null
    }
    return { cancel }
  }

  /** Whether the host's reports keep taking much longer than those of another host. Null if it has made none. */
  isSlow(host: Host): boolean | null {
    const { last, usualMs } = this.#recordOf(host)
    if (last.report === null) return null
    if (usualMs === null || usualMs <= 2 * this.#policy.hedgeAfterMs) return false
    return [...this.#records.values()].some(
      (other) => SLOW_PROBE_FACTOR * (other.usualMs ?? usualMs) < usualMs,
    )
  }

  /**
   * Whether a request of this size may only be crossing the links between the nodes. The host says so in its reports, but a report
   * takes its whole time limit while reads wait behind the request.
   */
  mayBeTransferring(host: Host, bytes: number = 0): boolean {
    if (bytes < LARGE_WRITE_BYTES) return false
    const { pending, last } = this.#recordOf(host)
    const pendingMs = pending === null ? 0 : this.#clock.monotonicMs() - pending.missedSinceMs
    if (pendingMs > 2 * reportLimitMs(this.#policy) || last.report === 'failed') return false
    return last.report?.isTransferring === true || (pending !== null && faultsIn(last, null) === 0)
  }

  /** Probes the hosts whose last probe is older than `maxAgeMs`. */
  probeAll(maxAgeMs: number = this.#checkMs): void {
    for (const host of this.#records.keys()) this.#probe(host, maxAgeMs)
  }

  /** Reports a reply. While a host answers the calls that were sent before a probe, that probe may only be queued. */
  answered(host: Host, sentMs: number, nowMs: number = this.#clock.monotonicMs()): void {
    const record = this.#recordOf(host)
    if (record.usualMs === null) record.fastestCallMs = Math.min(record.fastestCallMs, nowMs - sentMs)
    if (record.pending === null || sentMs > record.pending.startedMs) return
    record.pending.missedSinceMs = nowMs
    record.isOverdue = false
  }

  #check(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [host, { waiters, pending, usualMs }] of this.#records) {
      const isLate = pending !== null && nowMs - pending.missedSinceMs >= (usualMs ?? 0) + this.#checkMs / 2
      const isFaulty = this.faultsOf(host, null) > 0
      let maxAgeMs = Number.POSITIVE_INFINITY
      let isInDoubt = false
      for (const { group, sentMs } of waiters) {
        maxAgeMs = Math.min(
          maxAgeMs,
          sentMs === null ? listenIntervalMs(this.#policy) : CHECKS_PER_PROBE * this.#checkMs,
        )
        isInDoubt ||= isLate || (isFaulty && this.faultsOf(host, group) > 0)
      }
      // An outage must not make every idle client probe at the full rate for as long as it lasts.
      const isLasting = this.faultyForMs(host) > 2 * this.#policy.attemptTimeoutMs
      if (isInDoubt) this.probeAll(isLasting ? maxAgeMs : this.#checkMs)
      else if (waiters.size > 0) this.#probe(host, maxAgeMs)
    }
  }

  #probe(host: Host, maxAgeMs: number): void {
    const record = this.#recordOf(host)
    const startedMs = this.#clock.monotonicMs()
    const isDue = startedMs - record.last.startedMs >= TIMER_TOLERANCE * maxAgeMs
    if (!isDue || record.pending !== null || this.#records.size === 1) return
    record.pending = { startedMs, missedSinceMs: startedMs, backlogSignals: host.backlogSignals }
    record.unconfirmedSinceMs ??= startedMs
    const end = (report: Result['report']): void => {
      this.#record(record, { report, startedMs, endedMs: this.#clock.monotonicMs() })
      for (const other of this.#records.keys()) if (other !== host) this.#judge(other)
    }
    host.probe(reportLimitMs(this.#policy)).then(end, () => end('failed'))
  }

  #record(record: HostRecord<Host>, result: Result): void {
    const { report, startedMs } = result
    const faults = faultsIn(result, null)
    if (faults > faultsIn(record.last, null)) record.worsenedMs = startedMs
    if (faults === 0) record.unconfirmedSinceMs = null
    record.pending = null
    record.isOverdue = false
    record.last = result
    if (record.results.push(result) > RESULTS_KEPT) record.results.shift()
    const durationsMs = record.results
      .filter((one) => faultsIn(one, null) === 0)
      .map((one) => one.endedMs - one.startedMs)
      .sort((left, right) => left - right)
    record.usualMs = durationsMs[(durationsMs.length - 1) >> 1] ?? record.usualMs
    if (report !== 'failed' && report?.unserved.includes(CONTROL_GROUP) === false) this.latestReport = report
  }

  /** Tells the host's waiters to leave, if there are witnesses against it. */
  #judge(host: Host): void {
    const record = this.#recordOf(host)
    const { pending, last, worsenedMs, waiters } = record
    if (pending !== null && pending.backlogSignals !== host.backlogSignals) {
      pending.backlogSignals = host.backlogSignals
      this.answered(host, NEVER)
    }
    if (pending === null && faultsIn(last, null) === 0) return
    // A probe without an answer counts as one fault more than the last report had.
    const missed = (work: Work): Host[] =>
      pending === null
        ? []
        : this.#witnesses(host, work, faultsIn(last, work.group) + 1, pending.missedSinceMs)
    record.isOverdue ||= missed({ group: null, sentMs: null }).length > 0
    const nowMs = this.#clock.monotonicMs()
    for (const waiter of waiters) {
      const { group, sentMs, leave } = waiter
      if (sentMs !== null && nowMs - sentMs < this.#policy.stayMs) continue
      if (this.mayBeTransferring(host, waiter.bytes)) continue
      const reported = this.#witnesses(host, waiter, faultsIn(last, group), worsenedMs)
      const witnesses = reported.length > 0 ? reported : missed(waiter)
      if (witnesses.length === 0) continue
      record.isOverdue ||= reported.length === 0
      leave(witnesses)
    }
  }

  /** The hosts whose latest probes have all found fewer than `faults`, for long enough after `sinceMs`. One probe of a new leader suffices. */
  #witnesses(host: Host, { group, sentMs, spanMsMin = 0 }: Work, faults: number, sinceMs: number): Host[] {
    if (faults === 0) return []
    const { usualMs, fastestCallMs } = this.#recordOf(host)
    const spanMs = Math.max(
      spanMsMin,
      WITNESS_PROBES * Math.max(usualMs ?? fastestCallMs, TIMER_TOLERANCE * this.#checkMs),
      Math.min(LONG_CALL_WAIT_MS_MAX, (sinceMs - (sentMs ?? sinceMs)) / 2),
    )
    const witnesses: Host[] = []
    for (const [other, { results, last }] of this.#records) {
      if (other === host) continue
      const lastUnfit = results.findLastIndex(
        (one) => one.endedMs < sinceMs || faultsIn(one, group) >= faults,
      )
      const streak = results.length - 1 - lastUnfit
      const isWitness = hasReplaced(last, this.#recordOf(host).last)
        ? streak > 0 && last.endedMs - sinceMs >= spanMs
        : streak >= WITNESS_PROBES && last.startedMs - sinceMs >= spanMs
      if (isWitness) witnesses.push(other)
    }
    return witnesses
  }

  #recordOf(host: Host): HostRecord<Host> {
    return this.#records.get(host) as HostRecord<Host>
  }
}

/** Whether one host leads a group in a higher term than the other has claimed. */
function hasReplaced({ report: next }: Result, { report: previous }: Result): boolean {
  if (next === null || next === 'failed' || previous === null || previous === 'failed') return false
  return previous.leads.some(([group, term]) =>
    next.leads.some(([id, nextTerm]) => id === group && nextTerm > term),
  )
}

function faultsIn({ report }: Result, group: NeededGroup): number {
  if (report === 'failed') return UNREACHABLE
  let faults = 0
  for (const id of report?.unserved ?? [])
    if (group === null || id === group || id === CONTROL_GROUP) faults += 1
  return faults
}
