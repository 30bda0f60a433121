/**
 * The alerts of one node. Evaluates its metrics periodically, logs when an alert fires or clears, notifies
 * the webhook if there is one, and lists the firing alerts.
 */
import { isoTime } from '../../base/iso-time.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { Labels, Metric } from '../monitoring/metrics-text.ts'
import { type AlertChange, AlertEvaluator } from './alert-evaluator.ts'
import type { AlertSeverity } from './alert-rule.ts'
import { alertRules } from './alert-rules.ts'
import type { AlertThresholds } from './alert-thresholds.ts'
import type { AlertWebhook } from './alert-webhook.ts'

/** A firing alert, as `/status` reports it. */
export type AlertStatus = {
  readonly name: string
  readonly severity: AlertSeverity
  /** Which group, node or state it is about. */
  readonly labels: Labels
  readonly value: number
  /** ISO 8601, in UTC. */
  readonly since: string
  readonly summary: string
  readonly action: string
}

export class AlertMonitor {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #webhook: AlertWebhook | null
  readonly #evaluator: AlertEvaluator

  constructor(
    clock: Clock,
    logger: Logger,
    webhook: AlertWebhook | null,
    thresholds: AlertThresholds = new Map(),
  ) {
    this.#evaluator = new AlertEvaluator(alertRules(thresholds))
    this.#clock = clock
    this.#logger = logger
    this.#webhook = webhook
  }

  poll(metrics: readonly Metric[]): void {
    const changes = this.#evaluator.evaluate(metrics, this.#clock.monotonicMs())
    if (changes.length === 0) return
    for (const change of changes) this.#log(change)
    this.#webhook?.notify(changes)
  }

  firing(): readonly AlertStatus[] {
    const bootMs = this.#clock.wallMs() - this.#clock.monotonicMs()
    return this.#evaluator.firing.map(({ rule, labels, value, sinceMs }) => ({
      name: rule.name,
      severity: rule.severity,
      labels,
      value,
      since: isoTime(bootMs + sinceMs),
      summary: rule.summary,
      action: rule.action,
    }))
  }

  stop(): void {
    this.#webhook?.stop()
  }

  #log({ kind, alert: { rule, labels, value } }: AlertChange): void {
    const fields = { alert: rule.name, severity: rule.severity, labels, value }
    if (kind === 'clears') this.#logger.info(`alert resolved: ${rule.summary}`, fields)
    else if (rule.severity === 'critical') this.#logger.error(`alert: ${rule.summary}`, fields)
    else this.#logger.warning(`alert: ${rule.summary}`, fields)
  }
}
