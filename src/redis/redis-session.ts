/** The state of a Redis connection between commands. It is local to the connection and lost with it. */

import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { Principal } from '../state/auth/access.ts'
import { DEFAULT_USER } from '../state/auth/model.ts'
import type { BlockedCommand } from './blocking-request.ts'
import type { CatalogEntry } from './command-catalog.ts'
import type { ExecutedCommand } from './monitoring/command-statistics.ts'
import type { RespVersion } from './resp/resp-encoder.ts'
import type { Subscriber } from './subscriptions.ts'
import type { Tracker } from './tracking/tracking-table.ts'
import { ClientTransaction } from './transactions/client-transaction.ts'

export type RedisSession<Entry extends CatalogEntry = CatalogEntry> = Subscriber & {
  /** Increases from 1 for the life of the process, and is never reused. */
  readonly id: number
  /** The remote and local `host:port`, as CLIENT LIST shows them. */
  readonly remoteAddress: string
  readonly localAddress: string
  readonly connectedAtMs: number
  /** The time of the last activity, on the monotonic clock like `connectedAtMs`. */
  lastActiveAtMs: number
  protocol: RespVersion
  /** Empty until CLIENT SETNAME or HELLO SETNAME. */
  name: ByteString
  libraryName: ByteString
  libraryVersion: ByteString
  /** Null until the connection authenticates. */
  principal: Principal | null
  /** The time of the last check that found the principal still active. */
  confirmedAtMs: number
  database: number
  /** Null unless the client waits in a blocking command. */
  blocked: (BlockedCommand & { readonly command: ExecutedCommand }) | null
  /** For CLIENT LIST: `get`, `client|info`; empty before the first command. */
  lastCommand: string
  readonly transaction: ClientTransaction<Entry>
  /** READONLY: stale reads are allowed. */
  takesOldReads: boolean
  /** Null unless CLIENT TRACKING is on. */
  tracker: Tracker | null
  isMonitor: boolean
  /** CLIENT REPLY: `skip` suppresses the next reply. */
  replies: 'on' | 'off' | 'skip'
  /** Set by a command whose reply is the last one; the connection then closes. */
  closesAfterReply: boolean
}

export type RedisSessionSetup = {
  readonly id: number
  readonly remoteAddress: string
  readonly localAddress: string
  readonly nowMs: number
  /**
   * The `default` user if no password is set, and null otherwise. As in Redis, such a connection stays authenticated if a
   * password is set later.
   */
  readonly principal: Principal | null
}

export function createRedisSession<Entry extends CatalogEntry>(
  setup: RedisSessionSetup,
): RedisSession<Entry> {
  return {
    id: setup.id,
    remoteAddress: setup.remoteAddress,
    localAddress: setup.localAddress,
    connectedAtMs: setup.nowMs,
    lastActiveAtMs: setup.nowMs,
    protocol: 2,
    name: '',
    libraryName: '',
    libraryVersion: '',
    principal: setup.principal,
    confirmedAtMs: Number.NaN,
    database: 0,
    blocked: null,
    subscribed: null,
    push: () => assert.fail('the session has no connection'),
    lastCommand: '',
    takesOldReads: false,
    tracker: null,
    isMonitor: false,
    replies: 'on',
    transaction: new ClientTransaction(),
    closesAfterReply: false,
  }
}

/** The redirection target, as CLIENT GETREDIR reports it: -1 without tracking, 0 without redirection. */
export function redirectIdOf({ tracker }: RedisSession): number {
  return tracker === null ? -1 : (tracker.options.redirect?.id ?? 0)
}

export function userOf({ principal }: RedisSession): string {
  return principal?.name ?? DEFAULT_USER
}
