/**
 * Sends alerts to one URL in the webhook format of Prometheus Alertmanager (version 4), so that existing
 * receivers work.
 *
 * Failure model: the receiver may be down, slow or faulty; the node never waits for it. Only the latest
 * notification of each alert is kept. It is retried with backoff until it is delivered or expires.
 */
import { backoff } from '../../../base/backoff.ts'
import { isoTime } from '../../../base/display/iso-time.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { HttpClient } from '../../../env/http.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Random } from '../../../env/random.ts'
import type { AlertChange } from './alert-evaluator.ts'

/** The limit of undelivered notifications. Beyond it, the oldest is dropped. */
export const WAITING_MAX = 256
const ANSWER_MS_MAX = 10_000
const PAUSE_MS_MIN = 1_000
const PAUSE_MS_MAX = 60_000
/** Older notifications are dropped. */
const AGE_MS_MAX = 24 * 3_600_000

export type AlertWebhookWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly http: HttpClient
}

type Notification = {
  readonly change: AlertChange
  readonly startsAt: string
  readonly endsAt: string
  readonly atMs: number
}

export class AlertWebhook {
  readonly #world: AlertWebhookWorld
  readonly #url: string
  readonly #nodeId: string
  /** The undelivered notifications, keyed by alert, oldest first. */
  readonly #waiting = new Map<string, Notification>()
  /** The keys of the firing alerts. The notification group has the status `resolved` only when this set is empty. */
  readonly #firing = new Set<string>()
  #failures = 0
  #isSending = false
  #timer: Timer | null = null
  #isStopped = false

  constructor(world: AlertWebhookWorld, url: string, nodeId: string) {
    this.#world = world
    this.#url = url
    this.#nodeId = nodeId
  }

  notify(changes: readonly AlertChange[]): void {
    const { clock } = this.#world
    const [wallMs, nowMs] = [clock.wallMs(), clock.monotonicMs()]
    for (const change of changes) {
      const { sinceMs } = change.alert
      const startsAt = isoTime(wallMs - (nowMs - sinceMs))
      const endsAt = change.kind === 'clears' ? isoTime(wallMs) : NO_END
      if (change.kind === 'fires') this.#firing.add(change.key)
      else this.#firing.delete(change.key)
      this.#waiting.delete(change.key)
      this.#waiting.set(change.key, { change, startsAt, endsAt, atMs: nowMs })
    }
    this.#giveUp((_, index) => index < this.#waiting.size - WAITING_MAX, 'there are too many')
    // No attempt is made while a retry is scheduled.
    if (this.#timer === null) this.#send()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #send(): void {
    if (this.#isSending || this.#isStopped) return
    const oldestMs = this.#world.clock.monotonicMs() - AGE_MS_MAX
    this.#giveUp(({ atMs }) => atMs < oldestMs, 'it is too old')
    if (this.#waiting.size === 0) return
    const sent = [...this.#waiting]
    this.#isSending = true
    this.#world.http
      .post(this.#url, this.#body(sent.map(([, notification]) => notification)), ANSWER_MS_MAX)
      .then(
        (status) => this.#answered(sent, status >= 200 && status < 300 ? null : refusal(status)),
        (error: unknown) => this.#answered(sent, error),
      )
  }

  #answered(sent: readonly (readonly [string, Notification])[], error: unknown): void {
    this.#isSending = false
    if (this.#isStopped) return
    if (error === null) {
      for (const [key, notification] of sent)
        if (this.#waiting.get(key) === notification) this.#waiting.delete(key)
      this.#failures = 0
      this.#send()
      return
    }
    // Log only once: the alerts are in the log too, and each attempt would count as a separate error.
    if (this.#failures === 0) this.#world.logger.warning('alert webhook delivery failed; retrying', { error })
    const pauseMs = backoff(PAUSE_MS_MIN, PAUSE_MS_MAX, this.#failures)
    this.#failures += 1
    this.#timer = this.#world.clock.setTimer(pauseMs * (0.5 + this.#world.random.next() / 2), () => {
      this.#timer = null
      this.#send()
    })
  }

  #giveUp(isLost: (notification: Notification, index: number) => boolean, because: string): void {
    const lost = [...this.#waiting].filter(([, notification], index) => isLost(notification, index))
    for (const [key] of lost) this.#waiting.delete(key)
    if (lost.length === 0) return
    this.#world.logger.warning('dropped undelivered alert webhook notifications', {
      alerts: lost.length,
      because,
    })
  }

  #body(notification: readonly Notification[]): string {
    const alerts = notification.map(({ change: { kind, key, alert }, startsAt, endsAt }) => {
      const { rule, labels, value } = alert
      return {
        status: kind === 'fires' ? 'firing' : 'resolved',
        labels: { alertname: rule.name, severity: rule.severity, reporter: this.#nodeId, ...labels },
        annotations: {
          summary: rule.summary,
          description: rule.meaning,
          action: rule.action,
          value: String(value),
        },
        startsAt,
        endsAt,
        generatorURL: '',
        fingerprint: `${this.#nodeId}/${key}`,
      }
    })
    return JSON.stringify({
      version: '4',
      groupKey: `holdfast/${this.#nodeId}`,
      truncatedAlerts: 0,
      status: this.#firing.size > 0 ? 'firing' : 'resolved',
      receiver: 'holdfast',
      groupLabels: {},
      commonLabels: { reporter: this.#nodeId },
      commonAnnotations: {},
      externalURL: '',
      alerts,
    })
  }
}

/** Alertmanager's end time for an alert that is still firing. */
const NO_END = '0001-01-01T00:00:00Z'

function refusal(status: number): Error {
  return storageError('connectionFailed', {
    message: `the alert webhook returned status ${status}`,
    hint: 'Check the alert-webhook URL and the log of the receiver.',
  })
}
