/** CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: client-side caching. */
import type { ByteString } from '../../base/bytes.ts'
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { type ErrorReply, error, OK, type Reply } from '../../state/keys/reply.ts'
import { isAdmin } from '../acl/authorization.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandHandler, type RedisCommandSpec } from '../redis-command-spec.ts'
import { type RedisSession, redirectIdOf, userOf } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import type { TrackingMode, TrackingOptions } from '../tracking/tracking-table.ts'

/** The maximum number of prefixes per client, because every changed key is compared with every prefix. */
const PREFIXES_MAX = 1_024
const PREFIX_BYTES_MAX = 1_024

const SECOND_REDIRECT = error('ERR A client can only redirect to a single other client')
const NO_SUCH_TARGET = error('ERR The client ID you want redirect to does not exist')
const FOREIGN_TARGET = error('NOPERM REDIRECT to a connection of another user requires the admin role')
const PREFIX_WITHOUT_BCAST = error('ERR PREFIX option requires BCAST mode to be enabled')
const BCAST_WITH_OPT = error('ERR OPTIN and OPTOUT are not compatible with BCAST')
const OPTIN_WITH_OPTOUT = error("ERR You can't specify both OPTIN mode and OPTOUT mode")
const TOO_MANY_PREFIXES = error(
  `ERR a client can track at most ${PREFIXES_MAX} prefixes of ${PREFIX_BYTES_MAX} bytes each`,
)
const CACHING_WITHOUT_TRACKING = error(
  'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled',
)

const SWITCHES: readonly string[] = ['bcast', 'optin', 'optout', 'noloop']

type Request = {
  readonly switches: ReadonlySet<string>
  readonly redirect: RedisSession | null
  readonly prefixes: readonly ByteString[]
}

function parseRequest(args: readonly ByteString[], server: ServerFacts): Request | ErrorReply {
  const switches = new Set<string>()
  const prefixes: ByteString[] = []
  let redirect: RedisSession | null = null
  for (let at = 3; at < args.length; at++) {
    const option = lowerCase(args[at] as ByteString)
    if (SWITCHES.includes(option)) {
      switches.add(option)
      continue
    }
    const value = args[++at]
    if (value === undefined || (option !== 'prefix' && option !== 'redirect')) return SYNTAX_ERROR
    if (option === 'prefix') prefixes.push(value)
    else {
      if (redirect !== null) return SECOND_REDIRECT
      const id = parseInteger(value)
      if (id === null) return NOT_AN_INTEGER
      redirect = [...server.sessions()].find((session) => session.id === id) ?? null
      if (redirect === null) return NO_SUCH_TARGET
    }
  }
  return { switches, redirect, prefixes }
}

function modeSwitchError(what: string): ErrorReply {
  return error(
    `ERR You can't switch ${what} before disabling tracking for this client, and then re-enabling it with a different mode.`,
  )
}

function chooseMode(
  { switches, prefixes }: Request,
  current: TrackingMode | null,
): TrackingMode | ErrorReply {
  const [isBroadcast, isOptIn, isOptOut] = [
    switches.has('bcast'),
    switches.has('optin'),
    switches.has('optout'),
  ]
  if (!isBroadcast && prefixes.length > 0) return PREFIX_WITHOUT_BCAST
  if (current !== null && isBroadcast !== (current === 'bcast')) return modeSwitchError('BCAST mode on/off')
  if (isBroadcast) return isOptIn || isOptOut ? BCAST_WITH_OPT : 'bcast'
  if (isOptIn && isOptOut) return OPTIN_WITH_OPTOUT
  if (isOptIn) return current === 'optout' ? modeSwitchError('OPTIN/OPTOUT mode') : 'optin'
  if (isOptOut) return current === 'optin' ? modeSwitchError('OPTIN/OPTOUT mode') : 'optout'
  return 'default'
}

function prefixError(added: readonly ByteString[], existing: readonly ByteString[]): ErrorReply | null {
  if (added.length + existing.length > PREFIXES_MAX || added.some(({ length }) => length > PREFIX_BYTES_MAX))
    return TOO_MANY_PREFIXES
  for (const [at, prefix] of added.entries()) {
    const overlaps = (other: ByteString): boolean => prefix.startsWith(other) || other.startsWith(prefix)
    const old = existing.find(overlaps)
    const other = old ?? added.slice(at + 1).find(overlaps)
    if (other === undefined) continue
    const which = old === undefined ? 'another provided' : 'an existing'
    return error(
      `ERR Prefix '${prefix}' overlaps with ${which} prefix '${other}'. Prefixes for a single client must not overlap.`,
    )
  }
  return null
}

function optionsOf(request: Request, current: TrackingOptions | null): TrackingOptions | ErrorReply {
  const mode = chooseMode(request, current?.mode ?? null)
  if (typeof mode !== 'string') return mode
  const existing = current?.prefixes ?? []
  const invalid = prefixError(request.prefixes, existing)
  if (invalid !== null) return invalid
  const isEverything = mode === 'bcast' && request.prefixes.length === 0
  return {
    mode,
    isNoLoop: request.switches.has('noloop'),
    redirect: request.redirect,
    prefixes: [...new Set([...existing, ...(isEverything ? [''] : request.prefixes)])].sort(),
  }
}

const setTracking: RedisCommandHandler = (session, args, server) => {
  const request = parseRequest(args, server)
  if ('kind' in request) return request
  const state = lowerCase(args[2] as ByteString)
  if (state === 'off') {
    server.tracking.disable(session)
    return OK
  }
  if (state !== 'on') return SYNTAX_ERROR
  const { redirect } = request
  if (redirect !== null && userOf(redirect) !== userOf(session) && !isAdmin(session, server))
    return FOREIGN_TARGET
  const options = optionsOf(request, session.tracker?.options ?? null)
  if ('kind' in options) return options
  const tracker = server.tracking.enable(session, options)
  // In a transaction this command runs after the reads, which were therefore not tracked, so invalidate the client's whole cache.
  if (session.lastCommand !== 'client|tracking') server.tracking.clearCacheOf(tracker)
  return OK
}

const overrideCaching: RedisCommandHandler = ({ tracker, lastCommand }, args) => {
  if (tracker === null) return CACHING_WITHOUT_TRACKING
  const answer = lowerCase(args[2] as ByteString)
  if (answer !== 'yes' && answer !== 'no') return SYNTAX_ERROR
  const mode = answer === 'yes' ? 'optin' : 'optout'
  if (tracker.options.mode !== mode)
    return error(
      `ERR CLIENT CACHING ${answer.toUpperCase()} is only valid when tracking is enabled in ${mode.toUpperCase()} mode.`,
    )
  // In a transaction the override has already been applied to the queue.
  tracker.hasCachingOverride = lastCommand === 'client|caching'
  return OK
}

function flagsOf({ tracker }: RedisSession): readonly string[] {
  if (tracker === null) return ['off']
  const { mode, isNoLoop } = tracker.options
  const flags = mode === 'default' ? ['on'] : ['on', mode]
  if (tracker.hasCachingOverride) flags.push(mode === 'optin' ? 'caching-yes' : 'caching-no')
  if (isNoLoop) flags.push('noloop')
  if (tracker.isRedirectBroken) flags.push('broken_redirect')
  return flags
}

function describeTracking(session: RedisSession): Reply {
  return {
    kind: 'map',
    entries: [
      ['flags', { kind: 'set', members: flagsOf(session) }],
      ['redirect', redirectIdOf(session)],
      ['prefixes', session.tracker?.options.prefixes ?? []],
    ],
  }
}

function subcommand(
  name: string,
  arity: number,
  summary: string,
  run: RedisCommandHandler,
): RedisCommandSpec {
  const since = name === 'trackinginfo' ? '6.2.0' : '6.0.0'
  const flags = ['noscript', 'loading', 'stale'] as const
  return { info: describeCommand({ name: `client|${name}`, arity, flags, since, summary }), run }
}

export const CLIENT_CACHING = subcommand(
  'caching',
  3,
  'Decides whether the keys of the next command are tracked, in OPTIN or OPTOUT mode.',
  overrideCaching,
)
export const CLIENT_GETREDIR = subcommand(
  'getredir',
  2,
  'Returns the ID of the connection that receives the invalidations.',
  redirectIdOf,
)
export const CLIENT_TRACKING = subcommand(
  'tracking',
  -3,
  'Enables or disables invalidation messages for client-side caching.',
  setTracking,
)
export const CLIENT_TRACKINGINFO = subcommand(
  'trackinginfo',
  2,
  "Returns the connection's tracking options.",
  describeTracking,
)
