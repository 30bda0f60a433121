/**
 * The alerts of one node. Evaluates its metrics periodically, logs when an alert fires or clears, notifies
 * the webhook if there is one, and lists the firing alerts.
 */
import { isoTime } from '../../../base/display/iso-time.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Labels, Metric } from '../../common/metrics-text.ts'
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

  /** `adviceFor` gives a specific remedy for the log and the webhook. `/status` omits it, because it needs no login. */
  poll(metrics: readonly Metric[], adviceFor: (alert: string) => string | null = () => null): void {
    const changes = this.#evaluator.evaluate(metrics, this.#clock.monotonicMs()).map((change) => {
      const { alert, kind } = change
      const action = kind === 'fires' ? adviceFor(alert.rule.name) : null
      this.#log(change, action)
      return action === null ? change : { ...change, alert: { ...alert, rule: { ...alert.rule, action } } }
    })
    if (changes.length > 0) this.#webhook?.notify(changes)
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

  #log({ kind, alert: { rule, labels, value } }: AlertChange, action: string | null): void {
    const fields = {
      alert: rule.name,
      severity: rule.severity,
      labels,
      value,
      ...(action !== null && { action }),
    }
    if (kind === 'clears') this.#logger.info(`alert resolved: ${rule.summary}`, fields)
    else if (rule.severity === 'critical') this.#logger.error(`alert: ${rule.summary}`, fields)
    else this.#logger.warning(`alert: ${rule.summary}`, fields)
  }
}
