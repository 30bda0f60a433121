/**
 * Writes logins, denials and administrative actions to the node's log.
 *
 * Within a window, repeats of an event are counted instead of written. Each category has its own budget, so that a flood
 * of failed logins cannot hide an administrator's actions. Committed changes of users are always written.
 */
import type { AuditEvent } from '../../auth/access.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { LogFields, Logger } from '../../env/logger.ts'

export const AUDIT_WINDOW_MS = 60_000
export const AUDIT_EVENTS_MAX = 500
const FIELD_LENGTH_MAX = 256

export type AuditCategory = 'login' | 'failedLogin' | 'denial' | 'action'

type Window = { readonly events: Map<string, { fields: LogFields; repeats: number }>; dropped: number }

export class AuditLog {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #windows = new Map<AuditCategory, Window>()
  #timer: Timer | null = null
  #isStopped = false

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock
    this.#logger = logger
  }

  record(category: AuditCategory, event: AuditEvent): void {
    if (this.#isStopped) return
    const window = this.#windowOf(category)
    const { user, origin, action, target = '', outcome } = event
    const key = `${user} ${origin.protocol} ${origin.address} ${outcome} ${clip(action)} ${clip(target)}`
    const seen = window.events.get(key)
    if (seen !== undefined) seen.repeats += 1
    else if (window.events.size >= AUDIT_EVENTS_MAX) window.dropped += 1
    else {
      const fields = fieldsOf(category, event)
      window.events.set(key, { fields, repeats: 0 })
      this.#logger.info('audit', fields)
    }
  }

  recordChange(event: AuditEvent, revision: number): void {
    this.#logger.info('audit', { ...fieldsOf('change', event), revision })
  }

  stop(): void {
    this.#isStopped = true
    this.#endWindow()
  }

  #windowOf(category: AuditCategory): Window {
    let window = this.#windows.get(category)
    if (window === undefined) {
      window = { events: new Map(), dropped: 0 }
      this.#windows.set(category, window)
      this.#timer ??= this.#clock.setTimer(AUDIT_WINDOW_MS, () => this.#endWindow())
    }
    return window
  }

  #endWindow(): void {
    this.#timer?.cancel()
    this.#timer = null
    for (const [category, { events, dropped }] of this.#windows) {
      for (const { fields, repeats } of events.values()) {
        if (repeats > 0) this.#logger.info('audit', { ...fields, repeats })
      }
      if (dropped > 0) this.#logger.warning('audit events were dropped', { category, dropped })
    }
    this.#windows.clear()
  }
}

function fieldsOf(category: string, { user, origin, action, target, outcome }: AuditEvent): LogFields {
  const fields = { category, user, ...origin, action: clip(action), outcome }
  return target === undefined ? fields : { ...fields, target: clip(target) }
}

function clip(text: string): string {
  return text.slice(0, FIELD_LENGTH_MAX)
}
