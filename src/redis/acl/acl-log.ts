/** ACL LOG: a node's most recent denied commands and failed logins, in memory. Repeats share one entry. */

import type { ByteString } from '../../base/bytes.ts'
import { copyString } from '../../base/copy-string.ts'
import type { Denial } from './denial.ts'

export type AclEvent = {
  readonly reason: 'auth' | 'command' | 'key' | 'channel'
  readonly context: 'toplevel' | 'multi' | 'lua'
  readonly object: ByteString
  readonly user: ByteString
  /** In the format of CLIENT INFO. */
  readonly client: ByteString
}

export type AclLogEntry = AclEvent & {
  readonly id: number
  readonly count: number
  readonly createdMs: number
  readonly updatedMs: number
}

const ENTRIES_MAX = 128
const TEXT_BYTES_MAX = 1024
/** An event is merged into an identical entry among this many recent entries, if that entry was updated within `GROUPING_MS`. */
const GROUPING_ENTRIES = 10
const GROUPING_MS = 60_000
const REASONS = { command: 'command', role: 'command', key: 'key', channel: 'channel' } as const

export class AclLog {
  /** The number of events by reason since the process started. */
  readonly totals: Record<AclEvent['reason'], number> = { auth: 0, command: 0, key: 0, channel: 0 }
  readonly #wallMs: () => number
  #entries: AclLogEntry[] = []
  #nextId = 0

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  /** The newest first. */
  get entries(): readonly AclLogEntry[] {
    return this.#entries
  }

  add({ reason, context, ...texts }: AclEvent): void {
    this.totals[reason] += 1
    const updatedMs = this.#wallMs()
    const [object, user, client] = [shorten(texts.object), shorten(texts.user), shorten(texts.client)]
    const at = this.#entries
      .slice(0, GROUPING_ENTRIES)
      .findIndex(
        (entry) =>
          entry.reason === reason &&
          entry.context === context &&
          entry.object === object &&
          entry.user === user &&
          updatedMs - entry.updatedMs <= GROUPING_MS,
      )
    const [earlier] = at < 0 ? [] : this.#entries.splice(at, 1)
    const { id, count, createdMs } = earlier ?? { id: this.#nextId++, count: 0, createdMs: updatedMs }
    this.#entries.unshift({
      reason,
      context,
      object,
      user,
      client,
      id,
      count: count + 1,
      createdMs,
      updatedMs,
    })
    if (this.#entries.length > ENTRIES_MAX) this.#entries.pop()
  }

  addDenial({ reason, object }: Denial, where: Pick<AclEvent, 'context' | 'user' | 'client'>): void {
    // As in Redis, a denied SORT option is not logged.
    if (reason !== 'sort') this.add({ ...where, reason: REASONS[reason], object })
  }

  reset(): void {
    this.#entries = []
  }
}

function shorten(text: ByteString): ByteString {
  return copyString(text, TEXT_BYTES_MAX)
}
