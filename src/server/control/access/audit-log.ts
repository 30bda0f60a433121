/**
 * Writes logins, denials and administrative actions to the node's log, whatever its level.
 *
 * Within a window, repeats of an event are counted instead of written. Each category has its own budget, so that a flood
 * of failed logins cannot hide an administrator's actions. Committed changes of users are always written.
 */

import { copyString } from '../../../base/copy-string.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { LogFields, Logger } from '../../../env/logger.ts'
import type { AuditEvent } from '../../../state/auth/access.ts'
import type { AccessEdit, UserEdit } from '../../../state/auth/edits.ts'
import { type AccessState, findNamed, type User } from '../../../state/auth/model.ts'

export const AUDIT_WINDOW_MS = 60_000
export const AUDIT_EVENTS_MAX = 500
const FIELD_LENGTH_MAX = 256

export type AuditCategory = 'login' | 'failedLogin' | 'denial' | 'action'

type Change = { readonly edit: AccessEdit; readonly before: AccessState; readonly revision: number }
type Window = { readonly events: Map<string, { fields: LogFields; repeats: number }>; dropped: number }

export class AuditLog {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #windows = new Map<AuditCategory, Window>()
  #timer: Timer | null = null
  #isStopped = false

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock
    this.#logger = logger.with({}, 'info')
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

  recordChange(event: AuditEvent, { edit, before, revision }: Change): void {
    const fields = { ...fieldsOf('change', { ...event, target: targetOf(edit) }), revision }
    const detail = edit.kind === 'putUser' ? detailOf(edit, findNamed(before.users, edit.name)) : ''
    this.#logger.info('audit', detail === '' ? fields : { ...fields, detail })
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

export function targetOf({ kind, name }: AccessEdit): string {
  return `${kind} ${name}`
}

/** Describes the changes that an edit makes to a user. Omits passwords and rules, which may contain secrets and key names. */
function detailOf(edit: UserEdit, before: User | undefined): string {
  const { isEnabled: wasEnabled = false, roles: oldRoles = [], redisRules: oldRules = [] } = before ?? {}
  const { isEnabled = wasEnabled, roles = oldRoles, redisRules = oldRules, passwords = [] } = edit
  return [
    ...roles.filter((role) => !oldRoles.includes(role)).map((role) => `+role:${role}`),
    ...oldRoles.filter((role) => !roles.includes(role)).map((role) => `-role:${role}`),
    ...(isEnabled === wasEnabled ? [] : [isEnabled ? 'on' : 'off']),
    ...(passwords.length === 0 ? [] : [passwords.at(-1)?.kind === 'nopass' ? 'nopass' : 'password']),
    ...(redisRules.join(' ') === oldRules.join(' ') ? [] : ['redisRules']),
  ].join(' ')
}

function fieldsOf(category: string, { user, origin, action, target, outcome }: AuditEvent): LogFields {
  const fields = { category, user, ...origin, action: clip(action), outcome }
  return target === undefined ? fields : { ...fields, target: clip(target) }
}

function clip(text: string): string {
  return copyString(text, FIELD_LENGTH_MAX)
}
