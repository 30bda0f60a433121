/**
 * Decides which hosts are healthy, for every kind of call (docs/internals/design/client-health.md).
 *
 * A slow reply does not show that a host is sick: the call may be long, or the whole cluster busy. So the client probes the
 * host, which reports the groups that it cannot serve. Health is relative. A call leaves its host only for one that serves
 * more of the groups that the call needs, so an election or an overload, which affects all hosts, moves no call.
 */
import type { HealthReport } from '../base/health-report.ts'
import { CONTROL_GROUP } from '../base/ids.ts'
import type { Clock } from '../env/clock.ts'
import { checkIntervalMs, type FailoverPolicy } from './policy.ts'

export interface Endpoint {
  readonly name: string
  /**
   * Resolves with the host's report, which it makes within `withinMs`. A node before release 0.9 makes none: the probe then
   * resolves with null if the node can serve a read. Every endpoint applies a timeout, so a probe always completes.
   */
  probe(withinMs: number): Promise<HealthReport | null>
}

/** The data group that a call needs besides the control group. Null: it may need any. */
export type NeededGroup = number | null

type Probes = {
  /** The result of the last probe that completed, and its start and end. */
  last: {
    readonly report: HealthReport | null | 'failed'
    readonly startedMs: number
    readonly endedMs: number
  }
  /** The start of the probe in progress. */
  pendingSinceMs: number | null
  /** When the host last answered a call. */
  answeredMs: number
  /** The number of consecutive probes that took much longer than those of another host. */
  slowProbes: number
  /** The start of the first probe since the last one that found no fault. */
  unconfirmedSinceMs: number | null
}

/** The node's time limit for a report, and the client's for the whole probe, in check intervals. */
export const REPORT_CHECKS = 2
const PROBE_CHECKS = 3
/** The faults of a host that fails its probe: more than any report can list. */
const UNREACHABLE = Number.MAX_SAFE_INTEGER
/** A probe is slow if it takes twice the hedge delay, and this many times as long as that of another host. */
const SLOW_PROBE_FACTOR = 4
/** These probes span an attempt timeout, so one long sync or pause cannot cause them all. */
const SLOW_PROBES_MIN = 4
const NEVER = Number.NEGATIVE_INFINITY

export class HostHealth<Host extends Endpoint> {
  /** The latest report of any host that serves the control group, and so knows the current placement. */
  latestReport: HealthReport | null = null
  readonly #probes = new Map<Host, Probes>()
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #checkMs: number
  readonly #slowMs: number

  constructor(hosts: readonly Host[], policy: FailoverPolicy, clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
    this.#checkMs = checkIntervalMs(policy)
    this.#slowMs = 2 * policy.hedgeAfterMs
    const last = { report: null, startedMs: NEVER, endedMs: NEVER }
    for (const host of hosts)
      this.#probes.set(host, {
        last,
        pendingSinceMs: null,
        answeredMs: NEVER,
        slowProbes: 0,
        unconfirmedSinceMs: null,
      })
  }

  /** The number of needed groups that the host is known not to serve. */
  faultsOf(host: Host, group: NeededGroup): number {
    const probes = this.#probesOf(host)
    const { report } = probes.last
    if (report === 'failed' || this.#isOverdue(probes)) return UNREACHABLE
    let faults = 0
    for (const id of report?.unserved ?? [])
      if (group === null || id === group || id === CONTROL_GROUP) faults += 1
    return faults
  }

  /** For how long every probe of the host has found a fault or gone unanswered. */
  faultyForMs(host: Host): number {
    const { unconfirmedSinceMs } = this.#probesOf(host)
    return unconfirmedSinceMs === null ? 0 : this.#clock.monotonicMs() - unconfirmedSinceMs
  }

  /** Null if no host claims to lead the group. */
  leaderOf(group: NeededGroup): Host | null {
    let leader: Host | null = null
    let leaderTerm = 0
    for (const [host, { last }] of this.#probes) {
      const term = last.report === 'failed' ? undefined : last.report?.leads.find(([id]) => id === group)?.[1]
      if (term === undefined || term <= leaderTerm) continue
      leader = host
      leaderTerm = term
    }
    return leader
  }

  /**
   * Whether another host is healthier, as far as the probes so far show. Call it once per check interval while waiting for
   * the host: it probes that host unless a probe is younger than `maxAgeMs`, and the others too once that host is in doubt.
   */
  shouldLeave(host: Host, group: NeededGroup, maxAgeMs: number = this.#checkMs): boolean {
    const own = this.#probesOf(host)
    const faults = this.faultsOf(host, group)
    const pendingMs = this.#clock.monotonicMs() - (own.pendingSinceMs ?? Number.POSITIVE_INFINITY)
    if (faults > 0 || pendingMs >= this.#checkMs / 2) this.probeAll(this.#checkMs)
    else this.#probe(host, maxAgeMs)
    // An older result of another host may predate an outage of the whole group.
    const sinceMs = this.#isOverdue(own) ? (own.pendingSinceMs as number) : own.last.startedMs
    for (const [other, { last }] of this.#probes)
      if (last.endedMs >= sinceMs && this.faultsOf(other, group) < faults) return true
    return false
  }

  /** Whether the host's reports keep taking much longer than those of another host. Null if it has made none. Starts further probes. */
  isSlow(host: Host): boolean | null {
    this.probeAll(this.#checkMs)
    const { last, slowProbes } = this.#probesOf(host)
    return last.report === null ? null : slowProbes >= SLOW_PROBES_MIN
  }

  /** Probes the hosts whose last probe is older than `maxAgeMs`. */
  probeAll(maxAgeMs: number): void {
    for (const host of this.#probes.keys()) this.#probe(host, maxAgeMs)
  }

  answered(host: Host): void {
    this.#probesOf(host).answeredMs = this.#clock.monotonicMs()
  }

  #probe(host: Host, maxAgeMs: number): void {
    const probes = this.#probesOf(host)
    const startedMs = this.#clock.monotonicMs()
    // A timer can fire slightly early, which must not skip a whole interval.
    const isDue = startedMs - probes.last.startedMs >= 0.9 * maxAgeMs
    // A sole host has no alternative, so its health decides nothing.
    if (!isDue || probes.pendingSinceMs !== null || this.#probes.size === 1) return
    probes.pendingSinceMs = startedMs
    probes.unconfirmedSinceMs ??= startedMs
    const end = (report: Probes['last']['report']): void => {
      probes.pendingSinceMs = null
      probes.last = { report, startedMs, endedMs: this.#clock.monotonicMs() }
      if (this.faultsOf(host, null) === 0) probes.unconfirmedSinceMs = null
      probes.slowProbes = this.#isSlowProbe(probes.last.endedMs - startedMs) ? probes.slowProbes + 1 : 0
      if (report !== 'failed' && report?.unserved.includes(CONTROL_GROUP) === false)
        this.latestReport = report
    }
    host.probe(Math.ceil(REPORT_CHECKS * this.#checkMs)).then(end, () => end('failed'))
  }

  #isSlowProbe(tookMs: number): boolean {
    const isMuchFaster = ({ last }: Probes): boolean =>
      last.report !== 'failed' && SLOW_PROBE_FACTOR * (last.endedMs - last.startedMs) < tookMs
    return tookMs > this.#slowMs && [...this.#probes.values()].some(isMuchFaster)
  }

  #isOverdue({ pendingSinceMs, answeredMs, last }: Probes): boolean {
    if (pendingSinceMs === null) return false
    // A node that makes reports answers every probe in time. While it answers calls, the probe is only queued behind them.
    const silentSinceMs = last.report === null ? pendingSinceMs : Math.max(pendingSinceMs, answeredMs)
    return this.#clock.monotonicMs() - silentSinceMs >= PROBE_CHECKS * this.#checkMs
  }

  #probesOf(host: Host): Probes {
    return this.#probes.get(host) as Probes
  }
}
