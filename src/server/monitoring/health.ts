/**
 * The health of a node's parts, each with what is wrong, since when and what to do: `/healthz` says in one word for
 * machines whether there is any trouble, and this to whoever asks for JSON.
 */

import { isoTime } from '../../base/iso-time.ts'
import type { Clock } from '../../env/clock.ts'
import type { DatedHealth, NodeStatus, PartHealth } from './node-status.ts'

export function healthOf({ storage, groups }: NodeStatus): readonly PartHealth[] {
  const replicas = groups.flatMap(({ gid, local }) => (local === null ? [] : [`group ${gid}`]))
  const parts = new Set(['disk', 'memory', 'log', ...replicas, ...storage.troubles.map(({ part }) => part)])
  return [...parts].map((part) => {
    const trouble = storage.troubles.find((found) => found.part === part)
    if (trouble === undefined)
      return { part, state: 'healthy', code: null, name: null, message: null, hint: null }
    const { code, name, message, hint, healsByItself } = trouble
    return { part, state: healsByItself ? 'degraded' : 'needs-operator', code, name, message, hint }
  })
}

/** Remembers since when each part is as it is. */
export class HealthHistory {
  readonly #clock: Pick<Clock, 'wallMs'>
  #since = new Map<string, string>()

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock
  }

  /** Called often enough, it is as exact as that. */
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
