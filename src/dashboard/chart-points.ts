/** Derives the plotted values from successive states. The history lives in the page and starts when it opens. */
import type { DashboardState, Workload } from './state.ts'

export const HISTORY_MS = 5 * 60_000

/** A null value is a gap in the plot. */
export type Point = {
  readonly timeMs: number
  readonly perSecond: Readonly<Record<Workload, number | null>>
  readonly p99Ms: Readonly<Record<Workload, number | null>>
  readonly replicationLag: number | null
  readonly applyLag: number | null
}

export function appendPoint(history: readonly Point[], point: Point): readonly Point[] {
  return [
    ...history.filter(({ timeMs }) => timeMs > point.timeMs - HISTORY_MS && timeMs < point.timeMs),
    point,
  ]
}

export function gapAt(timeMs: number): Point {
  const nothing = byWorkload(() => null)
  return { timeMs, perSecond: nothing, p99Ms: nothing, replicationLag: null, applyLag: null }
}

export function pointBetween(before: DashboardState, after: DashboardState, timeMs: number): Point {
  const rates = byWorkload((workload) => bucketRates(before, after, workload))
  const lags = after.groups.flatMap(({ replicas }) => replicas.flatMap(({ lag }) => lag ?? []))
  return {
    timeMs,
    perSecond: byWorkload((workload) => rates[workload]?.at(-1) ?? null),
    p99Ms: byWorkload((workload) => quantile(0.99, rates[workload] ?? [], after.latencyBoundsMs)),
    replicationLag: lags.length === 0 ? null : Math.max(...lags),
    applyLag: Math.max(0, ...after.nodes.map(({ details }) => details?.applyLag ?? 0)),
  }
}

function byWorkload<Value>(read: (workload: Workload) => Value): Record<Workload, Value> {
  return {
    keyReads: read('keyReads'),
    keyWrites: read('keyWrites'),
    vectorReads: read('vectorReads'),
    vectorWrites: read('vectorWrites'),
  }
}

/** Sums the nodes that are in both states and did not restart in between, each measured by its own clock. */
function bucketRates(
  before: DashboardState,
  after: DashboardState,
  workload: Workload,
): readonly number[] | null {
  let sums: readonly number[] | null = null
  for (const { id, details: now } of after.nodes) {
    const earlier = before.nodes.find((node) => node.id === id)?.details
    if (!now || !earlier || now.uptimeMs <= earlier.uptimeMs) continue
    const seconds = (now.uptimeMs - earlier.uptimeMs) / 1_000
    const rates = now.traffic[workload].map(
      (count, at) => (count - (earlier.traffic[workload][at] ?? 0)) / seconds,
    )
    if (rates.every((rate) => rate >= 0)) sums = rates.map((rate, at): number => rate + (sums?.[at] ?? 0))
  }
  return sums
}

/** Interpolates within the bucket, as Prometheus does. */
function quantile(share: number, cumulative: readonly number[], bounds: readonly number[]): number | null {
  const rank = share * (cumulative.at(-1) ?? 0)
  if (rank === 0) return null
  const bucket = cumulative.findIndex((count) => count >= rank)
  const lower = bounds[bucket - 1] ?? 0
  const below = cumulative[bucket - 1] ?? 0
  return (
    lower + (((bounds[bucket] ?? lower) - lower) * (rank - below)) / ((cumulative[bucket] as number) - below)
  )
}
