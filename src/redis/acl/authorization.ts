/**
 * Applies a user's permissions to a connection: to each command, again at EXEC, and to subscriptions and blocked
 * commands when the users change. The admin role allows everything.
 */

import type { ByteString } from '../../base/bytes.ts'
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import { storageError } from '../../base/errors/errors.ts'
import { type AuditEvent, cachedPerPermissions, type Principal } from '../../state/auth/access.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import { needsLua } from '../../state/keys/script/script-names.ts'
import { originOf, principalOf } from '../authentication.ts'
import type { TableEntry } from '../command-table.ts'
import { clientLine } from '../commands/client-line.ts'
import { MONITOR } from '../commands/monitor.ts'
import { SUBSCRIBE_COMMANDS } from '../commands/subscribe.ts'
import type { DataRequest } from '../data-request.ts'
import { AUTHENTICATION_REQUIRED } from '../redis-errors.ts'
import { type RedisSession, userOf } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import { SUBSCRIPTION_KINDS } from '../subscriptions.ts'
import type { QueuedCommand } from '../transactions/client-transaction.ts'
import { type Denial, deniedAtExec, deniedCommand } from './denial.ts'
import { RuleChecker } from './rule-checker.ts'

type Queue = readonly QueuedCommand<TableEntry>[]

const checkerOf = cachedPerPermissions(({ redisRules }) => new RuleChecker(redisRules))

/** The error to reply with, or null if the command may run. `readMs` is when the request was read. */
export function authorize(
  session: RedisSession,
  server: ServerFacts,
  entry: TableEntry,
  args: readonly ByteString[],
  readMs: number,
): ErrorReply | null {
  if (entry.allowedBeforeAuth) return null
  const principal = principalOf(session, server)
  if (principal === null) return AUTHENTICATION_REQUIRED
  // Checking the principal's status reads the clock, so check it only once for all requests of an input chunk.
  if (session.confirmedAtMs !== readMs) {
    const { status } = principal
    if (status !== 'active') return status === 'revoked' ? AUTHENTICATION_REQUIRED : usersUnavailable()
    session.confirmedAtMs = readMs
  }
  // Skip the check for HOLDFAST.ONCE and HOLDFAST.CALL: the connection authorizes the wrapped command or operation.
  const denial = entry.run === 'once' || entry.run === 'call' ? null : check(principal, entry.info, args)
  if (denial !== null) {
    recordDenial(session, server, entry.info, denial, session.transaction.isOpen)
    return deniedCommand(principal.name, denial)
  }
  if (entry.isAudited && !session.transaction.isOpen) audit(session, server, entry.info, 'allowed')
  return null
}

/**
 * Replaces each command that lost its permission since it was queued with one that replies with an error. The commands
 * that the connection answers run later, after the data commands and after any AUTH or ACL change in the queue, so each
 * is checked when it runs. SELECT is the exception, because it chooses the database of the data commands.
 */
export function authorizeQueue(session: RedisSession, server: ServerFacts, queue: Queue): Queue {
  return queue.map((command) => {
    const { entry, args } = command
    const { run, info } = entry
    if (typeof run === 'function' && info.name !== 'select') {
      const checked = (): ReturnType<typeof run> =>
        authorizeQueued(session, server, command) ?? run(session, args, server)
      return { args, entry: { ...entry, run: checked } }
    }
    const refusal = authorizeQueued(session, server, command)
    if (refusal === null) return command
    // Rename the command, so that a denied SELECT does not change the database of the following commands.
    return { args, entry: { ...entry, info: { ...info, name: 'denied' }, run: () => refusal } }
  })
}

function authorizeQueued(
  session: RedisSession,
  server: ServerFacts,
  { entry, args }: Queue[number],
): ErrorReply | null {
  if (entry.allowedBeforeAuth) return null
  const principal = principalOf(session, server)
  if (principal === null) return AUTHENTICATION_REQUIRED
  const denial = check(principal, entry.info, args)
  if (denial !== null) {
    recordDenial(session, server, entry.info, denial, true)
    return deniedAtExec(denial)
  }
  if (entry.isAudited) audit(session, server, entry.info, 'allowed')
  return null
}

/** Adds the user's rules to a request with a script, so that the leader can check the script's commands. */
export function withCaller(request: DataRequest, session: RedisSession): DataRequest {
  // A connection without a principal is `default`, an admin.
  if (session.principal === null) return request
  const { name, permissions } = session.principal
  if (permissions.isAdmin) return request
  const hasScript =
    request.kind === 'command'
      ? needsLua(request.info.name)
      : request.commands.some(({ info }) => needsLua(info.name))
  if (!hasScript || checkerOf(permissions).allowsAllData) return request
  return { ...request, caller: { user: name, address: session.remoteAddress, rules: permissions.redisRules } }
}

/** Ends a blocked command that is no longer allowed. Returns false if the connection must be closed. */
export function reauthorize(session: RedisSession<TableEntry>, server: ServerFacts): boolean {
  const { principal, subscribed, blocked } = session
  if (principal === null) return true
  if (principal.status === 'revoked') return false
  if (blocked !== null) {
    const { info, args } = blocked.command
    const denial = check(principal, info, args)
    if (principal.status === 'suspended') blocked.interrupt(usersUnavailable())
    else if (denial !== null) {
      recordDenial(session, server, info, denial, false)
      blocked.interrupt(deniedCommand(principal.name, denial))
    }
  }
  if (session.isMonitor && (principal.status !== 'active' || check(principal, MONITOR.info, ['']) !== null))
    return false
  if (subscribed === null) return true
  return (
    principal.status === 'active' &&
    SUBSCRIPTION_KINDS.every((kind) =>
      [...subscribed[kind]].every((name) => check(principal, SUBSCRIBE_COMMANDS[kind], ['', name]) === null),
    )
  )
}

/**
 * Checks the admin role for a command that needs it only in some forms. Returns the error reply, or null if the user has the
 * role.
 */
export function requireAdminRole(
  session: RedisSession,
  server: ServerFacts,
  info: CommandInfo,
): ErrorReply | null {
  if (isAdmin(session, server)) return null
  const denial: Denial = { reason: 'role', object: info.name, position: 0 }
  recordDenial(session, server, info, denial, false)
  return deniedCommand(userOf(session), denial)
}

export function isAdmin(session: RedisSession, server: ServerFacts): boolean {
  const principal = principalOf(session, server)
  return principal?.status === 'active' && principal.permissions.isAdmin
}

export function mayReadKey({ principal }: Pick<RedisSession, 'principal'>, key: ByteString): boolean {
  // A connection without a principal is `default`, an admin.
  return principal === null || principal.permissions.isAdmin || checkerOf(principal.permissions).mayRead(key)
}

/** Checks a command for a caller that has no connection and must audit a denial itself. Returns null if the command may run. */
export function refusalFor(
  principal: Principal,
  info: CommandInfo,
  args: readonly ByteString[],
): ErrorReply | null {
  const denial = check(principal, info, args)
  return denial === null ? null : deniedCommand(principal.name, denial)
}

function check({ permissions }: Principal, info: CommandInfo, args: readonly ByteString[]): Denial | null {
  return permissions.isAdmin ? null : checkerOf(permissions).check(info, args)
}

function usersUnavailable(): ErrorReply {
  return error(redisErrorLine(storageError('usersUnavailable')))
}

function recordDenial(
  session: RedisSession,
  server: ServerFacts,
  info: CommandInfo,
  denial: Denial,
  isInTransaction: boolean,
): void {
  const client = clientLine(session, server.monotonicMs()).trimEnd()
  server.aclLog.addDenial(denial, {
    context: isInTransaction ? 'multi' : 'toplevel',
    user: userOf(session),
    client,
  })
  audit(session, server, info, 'denied')
}

/** `target` must not contain secrets. */
export function audit(
  session: RedisSession,
  server: ServerFacts,
  info: CommandInfo,
  outcome: AuditEvent['outcome'],
  target?: string,
): void {
  const event = { user: userOf(session), origin: originOf(session), action: actionOf(info), outcome }
  server.access.audit(target === undefined ? event : { ...event, target })
}

/** The command's name in the audit log, such as `CONFIG SET`. */
export function actionOf({ name }: CommandInfo): string {
  return name.toUpperCase().replace('|', ' ')
}
