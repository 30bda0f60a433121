/**
 * Orders the hosts for each call: the healthiest first (host-health.ts), and among those the leader for a write, or each in
 * turn for any other call.
 *
 * A host is ejected if it stays unhealthy or, because a probe cannot see every fault, after consecutive failed or slow
 * attempts. It is readmitted when it answers a probe in time. An ejected host is still tried when no other host is left.
 */
import { backoff } from '../base/backoff.ts'
import type { Clock, Timer } from '../env/clock.ts'
import { type Endpoint, HostHealth, type NeededGroup } from './host-health.ts'
import { CHECKS_PER_TIMEOUT, type ResolvedPolicy, reportLimitMs } from './policy.ts'

type ClientClock = Pick<Clock, 'monotonicMs' | 'setTimer'>

export type FailoverEvents = {
  /** An attempt failed or timed out on `host`, and the call continues. */
  retry: { readonly host: string; readonly operation: string; readonly error: unknown }
  /** A slow read was also sent to `host`. */
  hedge: { readonly host: string; readonly operation: string }
  eject: { readonly host: string; readonly reason: 'failing' | 'slow' }
  readmit: { readonly host: string }
}

export type Emit = <Name extends keyof FailoverEvents>(name: Name, event: FailoverEvents[Name]) => void

/** Asks for the leader of `group`. If no host is known to lead it, all such calls of the client go to one host. */
export type Route = { readonly group: NeededGroup }

export type HostState = { readonly host: string; readonly isEjected: boolean }

export type HostPoolOptions<Host> = {
  readonly hosts: readonly Host[]
  readonly policy: ResolvedPolicy
  readonly clock: ClientClock
  readonly random: () => number
  readonly emit: Emit
}

type HostRecord = {
  failures: number
  /** The number of recent ejections. Each one doubles the duration of the next. */
  ejections: number
  readmittedMs: number
  /** Set while the host is ejected. */
  timer: Timer | null
  /** When the host last answered a call, or was last counted as slow or unhealthy. */
  judgedMs: number
  /** The number of attempts in progress, by operation. */
  readonly attempts: Map<string, number>
}

/** A fault that probes find counts towards an ejection after this many attempt timeouts. */
const LASTING_FAULT_TIMEOUTS = 3
/** A hedge has overtaken an attempt if it took less than this share of its time. */
const HEDGE_RATIO = 0.5
/** The same for an attempt that has timed out. Its host may be busy with the calls of other clients. */
const TIMEOUT_RATIO = 0.1
/** A margin on the time that a busy host needs for this client's calls. */
const BACKLOG_FACTOR = 2
/** That time is limited to this share of the deadline, so that the calls of a stuck host can still end on another. */
const BACKLOG_DEADLINE_SHARE = 1 / 3

export class HostPool<Host extends Endpoint> {
  readonly health: HostHealth<Host>
  readonly #options: HostPoolOptions<Host>
  readonly #records = new Map<Host, HostRecord>()
  /** The position of the host for routed calls without a leader. It is random, so that clients spread. */
  readonly #home: number
  #next: number
  #isClosed = false

  constructor(options: HostPoolOptions<Host>) {
    this.#options = options
    for (const host of options.hosts)
      this.#records.set(host, {
        failures: 0,
        ejections: 0,
        readmittedMs: 0,
        timer: null,
        judgedMs: Number.NEGATIVE_INFINITY,
        attempts: new Map(),
      })
    this.#next = Math.floor(options.random() * options.hosts.length)
    this.#home = this.#next
    this.health = new HostHealth(options.hosts, options.policy, options.clock)
  }

  get states(): readonly HostState[] {
    return this.#options.hosts.map((host) => ({ host: host.name, isEjected: this.isEjected(host) }))
  }

  isEjected(host: Host): boolean {
    return this.#recordOf(host).timer !== null
  }

  /** The order in which one call tries the hosts. */
  order(route?: Route): readonly Host[] {
    const { hosts, policy } = this.#options
    if (hosts.length === 1) return hosts
    const group = route?.group ?? null
    const ranked = hosts
      .map((host) => ({ host, faults: this.health.faultsOf(host, group), isEjected: this.isEjected(host) }))
      .sort((left, right) => left.faults - right.faults || Number(left.isEjected) - Number(right.isEjected))
    // Only a probe shows that the leader has moved, or that a host without calls has recovered.
    if (route !== undefined || ranked.at(-1)?.faults !== 0) this.health.probeAll(policy.attemptTimeoutMs)
    const [top] = ranked
    for (const { host, faults, isEjected } of ranked)
      if (faults > (top?.faults ?? 0) && !isEjected) this.#countIfUnhealthy(host)
    const bestCount =
      ranked.findLastIndex((one) => one.faults === top?.faults && one.isEjected === top.isEjected) + 1
    const others = ranked.map(({ host }) => host)
    const best = others.splice(0, bestCount)
    const leaderAt = route === undefined ? -1 : best.indexOf(this.health.leaderOf(group) as Host)
    const first = leaderAt >= 0 ? leaderAt : (route === undefined ? this.#next++ : this.#home) % bestCount
    return [...best.slice(first), ...best.slice(0, first), ...others]
  }

  /** Whether a long-lived connection should move, because the first choice is healthier than its host or leads the group. */
  hasBetter(host: Host, route: Route): boolean {
    const { health } = this
    const best = this.order(route)[0] as Host
    if (best === host) return false
    return (
      best === health.leaderOf(route.group) ||
      health.faultsOf(best, route.group) < health.faultsOf(host, route.group)
    )
  }

  /** Records the start (1) or the end (-1) of an attempt. */
  countAttempt(host: Host, operation: string, change: 1 | -1): void {
    const { attempts } = this.#recordOf(host)
    attempts.set(operation, (attempts.get(operation) ?? 0) + change)
  }

  attemptsOn(host: Host, operation: string): number {
    return this.#recordOf(host).attempts.get(operation) ?? 0
  }

  succeeded(host: Host, startedMs: number, nowMs: number): void {
    const record = this.#recordOf(host)
    record.failures = 0
    record.judgedMs = nowMs
    this.health.answered(host, startedMs, nowMs)
  }

  /**
   * Reports an attempt that another host has answered in `winnerMs`, and returns whether it counts as slow. The comparison is
   * relative, so an election, which delays all hosts equally, ejects none.
   *
   * A short pause of a healthy host loses many hedges at once, so those count only if its probes are slow too or, for a host
   * without reports, as one. An attempt that has timed out counts unless its host may be only busy: it has answered other calls
   * meanwhile, or has not had the time for its backlog.
   */
  overtaken(host: Host, startedMs: number, winnerMs: number): boolean {
    const { clock, policy } = this.#options
    const record = this.#recordOf(host)
    const nowMs = clock.monotonicMs()
    const isNews = record.judgedMs <= startedMs
    const hasTimedOut = nowMs - startedMs >= policy.attemptTimeoutMs
    if (winnerMs >= (nowMs - startedMs) * (hasTimedOut ? TIMEOUT_RATIO : HEDGE_RATIO)) return false
    if (hasTimedOut && nowMs - startedMs < this.#backlogMs(record, winnerMs)) return false
    this.health.probeAll()
    const counts = hasTimedOut ? isNews || record.failures > 0 : (this.health.isSlow(host) ?? isNews)
    if (!counts) return false
    record.judgedMs = nowMs
    this.failed(host, 'slow')
    return true
  }

  failed(host: Host, reason: 'failing' | 'slow'): void {
    const { hosts, policy, clock, emit } = this.#options
    const record = this.#recordOf(host)
    record.failures += 1
    if (this.#isClosed || record.timer !== null || record.failures < policy.ejectAfter) return
    const ejected = hosts.filter((other) => this.isEjected(other)).length
    if ((ejected + 1) * 100 > hosts.length * policy.ejectPercentMax) return
    if (clock.monotonicMs() - record.readmittedMs > policy.ejectMaxMs) record.ejections = 0
    const durationMs = backoff(policy.ejectMs, policy.ejectMaxMs, record.ejections++)
    record.timer = clock.setTimer(durationMs, () => this.#probe(host))
    emit('eject', { host: host.name, reason })
  }

  close(): void {
    this.#isClosed = true
    for (const { timer } of this.#records.values()) timer?.cancel()
  }

  /**
   * How long a healthy host may need for its attempts in progress, if each costs `callMs`. A node gives its calls time slices in
   * turn, so it may answer none of a burst for a long time.
   */
  #backlogMs({ attempts }: HostRecord, callMs: number): number {
    const count = [...attempts.values()].reduce((sum, one) => sum + one, 0)
    return Math.min(BACKLOG_FACTOR * count * callMs, BACKLOG_DEADLINE_SHARE * this.#options.policy.deadlineMs)
  }

  /**
   * An unhealthy host gets no attempts that could fail, so each quarter of an attempt timeout counts as one failure. Calls avoid the host
   * already, so the count starts late: on a cluster of slow disks, each replica lags now and then.
   */
  #countIfUnhealthy(host: Host): void {
    const { clock, policy } = this.#options
    const record = this.#recordOf(host)
    const nowMs = clock.monotonicMs()
    if (this.health.faultyForMs(host) < LASTING_FAULT_TIMEOUTS * policy.attemptTimeoutMs) return
    if (nowMs - record.judgedMs < policy.attemptTimeoutMs / CHECKS_PER_TIMEOUT) return
    record.judgedMs = nowMs
    this.failed(host, 'failing')
  }

  /** Runs one probe at a time. */
  #probe(host: Host): void {
    const { hosts, policy, clock, emit } = this.#options
    const record = this.#recordOf(host)
    const startedMs = clock.monotonicMs()
    const finish = (isAnswered: boolean): void => {
      if (this.#isClosed) return
      if (!isAnswered || clock.monotonicMs() - startedMs > policy.attemptTimeoutMs) {
        record.timer = clock.setTimer(policy.ejectMs, () => this.#probe(host))
        return
      }
      record.timer = null
      record.failures = 0
      record.readmittedMs = clock.monotonicMs()
      emit('readmit', { host: host.name })
    }
    host.probe(reportLimitMs(policy)).then(
      // The host need not serve a group that no other host serves.
      (report) =>
        finish(
          hosts.every(
            (other) => other === host || this.health.faultsOf(other, null) >= (report?.unserved.length ?? 0),
          ),
        ),
      () => finish(false),
    )
  }

  #recordOf(host: Host): HostRecord {
    return this.#records.get(host) as HostRecord
  }
}
