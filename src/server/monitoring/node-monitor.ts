/**
 * A node's metrics, health and alerts. They are evaluated every few seconds from the moment that the node
 * knows its identity, so a node that waits for its peers has alerts too.
 */

import assert from 'node:assert/strict'
import type { Clock, Timer } from '../../env/clock.ts'
import type { HttpClient } from '../../env/http.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import type { Measurements } from '../common/measurements.ts'
import type { Metric } from '../common/metrics-text.ts'
import type { LocalWorld } from '../control/local-node.ts'
import { AlertMonitor, type AlertStatus } from './alerts/alert-monitor.ts'
import type { AlertThresholds } from './alerts/alert-thresholds.ts'
import { AlertWebhook } from './alerts/alert-webhook.ts'
import { HealthHistory, healthOf } from './health.ts'
import { latencyMetric, measuredMetrics, nodeMetrics } from './node-metrics.ts'
import type { DatedHealth, NodeStatus } from './node-status.ts'

export const POLL_MS = 5_000

export type MonitorOptions = {
  readonly processMetrics?: () => readonly Metric[]
  readonly alertWebhook?: string | null
  readonly alertThresholds?: AlertThresholds
}

type MonitorWorld = Pick<LocalWorld, 'clock' | 'random' | 'logger'> & { readonly http?: HttpClient }

export class NodeMonitor {
  readonly #clock: Clock
  readonly #measurements: Measurements
  readonly #processMetrics: () => readonly Metric[]
  readonly #serviceMetrics: () => readonly Metric[]
  readonly #status: () => NodeStatus
  readonly #adviceFor: ((alert: string) => string | null) | undefined
  readonly #health: HealthHistory
  readonly #alerts: AlertMonitor
  #timer: Timer | null = null

  constructor(
    world: MonitorWorld,
    options: MonitorOptions,
    measurements: Measurements,
    nodeId: string,
    status: () => NodeStatus,
    serviceMetrics: () => readonly Metric[],
    adviceFor?: (alert: string) => string | null,
  ) {
    this.#adviceFor = adviceFor
    this.#clock = world.clock
    this.#measurements = measurements
    this.#processMetrics = options.processMetrics ?? (() => [])
    this.#status = status
    this.#serviceMetrics = serviceMetrics
    this.#health = new HealthHistory(world.clock)
    this.#alerts = new AlertMonitor(
      world.clock,
      world.logger,
      makeWebhook(world, options, nodeId),
      options.alertThresholds,
    )
  }

  start(): void {
    this.#timer = startPeriodicTask(this.#clock, POLL_MS, () => this.poll())
  }

  /** Evaluates health and alerts now. Does nothing unless the monitor is running. */
  poll(): void {
    if (this.#timer === null) return
    const status = this.#status()
    this.#health.date(healthOf(status))
    this.#alerts.poll(this.#readings(status), this.#adviceFor)
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#alerts.stop()
  }

  metrics(): readonly Metric[] {
    return [...this.#readings(this.#status()), latencyMetric(this.#measurements)]
  }

  health(): readonly DatedHealth[] {
    return this.#health.date(healthOf(this.#status()))
  }

  alerts(): readonly AlertStatus[] {
    return this.#alerts.firing()
  }

  #readings(status: NodeStatus): readonly Metric[] {
    return [
      ...nodeMetrics(status),
      ...this.#serviceMetrics(),
      ...measuredMetrics(this.#measurements),
      ...this.#processMetrics(),
    ]
  }
}

function makeWebhook(
  world: MonitorWorld,
  { alertWebhook }: MonitorOptions,
  nodeId: string,
): AlertWebhook | null {
  if (alertWebhook === undefined || alertWebhook === null) return null
  const { http } = world
  assert(http !== undefined, 'a webhook requires an HTTP client')
  return new AlertWebhook({ ...world, http }, alertWebhook, nodeId)
}
