/**
 * The health of each part of a node, with its fault, start time and remedy. `/healthz` returns these details
 * as JSON on request, and otherwise a one-word summary.
 */

import { isoTime } from '../../base/display/iso-time.ts'
import type { Clock } from '../../env/clock.ts'
import type { DatedHealth, NodeStatus, PartHealth } from './node-status.ts'

export function healthOf({ storage, groups }: NodeStatus): readonly PartHealth[] {
  const replicas = groups.flatMap(({ gid, local }) => (local === null ? [] : [`group ${gid}`]))
  const parts = new Set(['disk', 'memory', 'log', ...replicas, ...storage.troubles.map(({ part }) => part)])
  return [...parts].map((part) => {
    const fault = storage.troubles.find((found) => found.part === part)
    if (fault === undefined)
      return { part, state: 'healthy', code: null, name: null, message: null, hint: null }
    const { code, name, message, hint, healsByItself } = fault
    return { part, state: healsByItself ? 'degraded' : 'needs-operator', code, name, message, hint }
  })
}

/** Tracks when each part entered its current state. */
export class HealthHistory {
  readonly #clock: Pick<Clock, 'wallMs'>
  #since = new Map<string, string>()

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock
  }

  /** Adds the start times, which are as precise as the interval between calls. */
  date(parts: readonly PartHealth[]): readonly DatedHealth[] {
    const now = isoTime(this.#clock.wallMs())
    const dated = parts.map((part) => ({ ...part, since: this.#since.get(keyOf(part)) ?? now }))
    this.#since = new Map(dated.map((part) => [keyOf(part), part.since]))
    return dated
  }
}

function keyOf({ part, state }: PartHealth): string {
  return `${part}: ${state}`
}
