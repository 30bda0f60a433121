/**
 * Selects hosts in turn and tracks their health. A host is ejected after consecutive failed or slow attempts, and
 * readmitted when it answers a probe in time. An ejected host is still tried when no other host is left.
 */
import { backoff } from '../base/backoff.ts'
import type { Clock, Timer } from '../env/clock.ts'
import type { FailoverPolicy } from './policy.ts'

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

export interface Endpoint {
  readonly name: string
  /** Resolves if the host can serve a read. */
  probe(): Promise<unknown>
}

export type HostState = { readonly host: string; readonly isEjected: boolean }

export type HostPoolOptions<Host> = {
  readonly hosts: readonly Host[]
  readonly policy: FailoverPolicy
  readonly clock: ClientClock
  readonly random: () => number
  readonly emit: Emit
}

type Health = {
  failures: number
  /** The number of recent ejections. Each one doubles the duration of the next. */
  ejections: number
  readmittedMs: number
  /** Set while the host is ejected. */
  timer: Timer | null
  /** The start of the last probe of `isResponsive` that succeeded. */
  respondedMs: number
  isChecking: boolean
}

/** How often a host with a slow attempt is probed, per attempt timeout. */
export const CHECKS_PER_TIMEOUT = 4

export class HostPool<Host extends Endpoint> {
  readonly #options: HostPoolOptions<Host>
  readonly #health = new Map<Host, Health>()
  #next: number
  #isClosed = false

  constructor(options: HostPoolOptions<Host>) {
    this.#options = options
    for (const host of options.hosts)
      this.#health.set(host, {
        failures: 0,
        ejections: 0,
        readmittedMs: 0,
        timer: null,
        respondedMs: Number.NEGATIVE_INFINITY,
        isChecking: false,
      })
    this.#next = Math.floor(options.random() * options.hosts.length)
  }

  get states(): readonly HostState[] {
    return this.#options.hosts.map((host) => ({ host: host.name, isEjected: this.isEjected(host) }))
  }

  isEjected(host: Host): boolean {
    return this.#healthOf(host).timer !== null
  }

  /** The order in which one call tries the hosts: round robin, with ejected hosts last. */
  order(): Host[] {
    const { hosts } = this.#options
    const admitted = hosts.filter((host) => !this.isEjected(host))
    const first = this.#next++ % Math.max(1, admitted.length)
    const ejected = hosts.filter((host) => this.isEjected(host))
    return [...admitted.slice(first), ...admitted.slice(0, first), ...ejected]
  }

  /** Whether the host has answered a probe that was sent within the last attempt timeout. Starts another probe if one is due. */
  isResponsive(host: Host): boolean {
    const { clock, policy } = this.#options
    const health = this.#healthOf(host)
    const nowMs = clock.monotonicMs()
    const ageMs = nowMs - health.respondedMs
    if (!health.isChecking && ageMs >= policy.attemptTimeoutMs / CHECKS_PER_TIMEOUT) {
      health.isChecking = true
      void Promise.allSettled([host.probe()]).then(([{ status }]) => {
        health.isChecking = false
        if (status === 'fulfilled') health.respondedMs = nowMs
      })
    }
    return ageMs < policy.attemptTimeoutMs && !this.isEjected(host)
  }

  succeeded(host: Host): void {
    this.#healthOf(host).failures = 0
  }

  failed(host: Host, reason: 'failing' | 'slow'): void {
    const { hosts, policy, clock, emit } = this.#options
    const health = this.#healthOf(host)
    health.failures += 1
    if (this.#isClosed || health.timer !== null || health.failures < policy.ejectAfter) return
    const ejected = hosts.filter((other) => this.isEjected(other)).length
    if ((ejected + 1) * 100 > hosts.length * policy.ejectPercentMax) return
    if (clock.monotonicMs() - health.readmittedMs > policy.ejectMaxMs) health.ejections = 0
    const durationMs = backoff(policy.ejectMs, policy.ejectMaxMs, health.ejections++)
    health.timer = clock.setTimer(durationMs, () => this.#probe(host))
    emit('eject', { host: host.name, reason })
  }

  close(): void {
    this.#isClosed = true
    for (const { timer } of this.#health.values()) timer?.cancel()
  }

  /** Runs one probe at a time. Every endpoint applies its own request timeout, so a probe always completes. */
  #probe(host: Host): void {
    const { policy, clock, emit } = this.#options
    const health = this.#healthOf(host)
    const startedMs = clock.monotonicMs()
    const finish = (isAnswered: boolean): void => {
      if (this.#isClosed) return
      if (!isAnswered || clock.monotonicMs() - startedMs > policy.attemptTimeoutMs) {
        health.timer = clock.setTimer(policy.ejectMs, () => this.#probe(host))
        return
      }
      health.timer = null
      health.failures = 0
      health.readmittedMs = clock.monotonicMs()
      emit('readmit', { host: host.name })
    }
    host.probe().then(
      () => finish(true),
      () => finish(false),
    )
  }

  #healthOf(host: Host): Health {
    return this.#health.get(host) as Health
  }
}
