/** The settings of a failover client: defaults and validation. */

export type FailoverPolicy = {
  /**
   * Total time for one call, including every retry; at most 540,000. A Milvus call's `timeout` overrides it; in an array of
   * requests, the longest does. Default 15,000.
   */
  readonly deadlineMs: number
  /**
   * By default, a call leaves its host as soon as probes show that another host is healthier. With this option, it first waits
   * this long, and a silent Redis connection is replaced after about as long. A call without a reply from a healthy host is also
   * sent to another one after this time, or 1,000 by default, within the budget of `hedgeAfterMs`.
   */
  readonly attemptTimeoutMs: number
  /**
   * The delay after which a read is also sent to another host, within a budget of 10% extra calls. `Infinity` disables
   * hedging. Default 50.
   */
  readonly hedgeAfterMs: number
  /** Upper bound of the random pause after every host has failed. It doubles each round. Default 20. */
  readonly backoffMs: number
  /** The cap on `backoffMs` as it doubles. Default 1,000. */
  readonly backoffMaxMs: number
  /** Consecutive failed or slow attempts that eject a host. Default 3. */
  readonly ejectAfter: number
  /** Time until an ejected host is probed. It doubles for a host that is ejected repeatedly. Default 1,000. */
  readonly ejectMs: number
  /** The cap on `ejectMs` as it doubles. Default 30,000. */
  readonly ejectMaxMs: number
  /** Largest share of the hosts that may be ejected at once. Default 50. */
  readonly ejectPercentMax: number
  /** The maximum number of calls in progress; further calls are rejected. Default 10,000. */
  readonly pendingMax: number
}

export type FailoverOptions = Partial<FailoverPolicy> & {
  /**
   * `host` or `host:port` of each node or load balancer. All must belong to one cluster. The list is fixed; names are
   * resolved again whenever a connection fails.
   */
  readonly hosts: readonly string[]
  /** Default: the built-in user, whose password is the node's `password` option. */
  readonly username?: string | undefined
  readonly password?: string | undefined
  /**
   * `true` verifies the hosts against the default CAs of Node.js. A host that fails verification is retried like an
   * unreachable one, and the error names the cause.
   */
  readonly tls?: boolean | TlsOptions | undefined
}

/** `ca`, `cert` and `key` are the contents of PEM files. */
export type TlsOptions = {
  /** The CAs to trust instead of the default ones. */
  readonly ca?: string | Uint8Array | undefined
  /** The client certificate, followed by any intermediate CAs. */
  readonly cert?: string | Uint8Array | undefined
  readonly key?: string | Uint8Array | undefined
  /** The name that every host's certificate must have. Default: the host's own name or address. */
  readonly serverName?: string | undefined
}

export type ResolvedPolicy = FailoverPolicy & {
  /** How long a call stays on a host whatever the probes show: an explicit `attemptTimeoutMs`, or else 0. */
  readonly stayMs: number
}

const DEFAULTS: FailoverPolicy = {
  deadlineMs: 15_000,
  attemptTimeoutMs: 1_000,
  hedgeAfterMs: 50,
  backoffMs: 20,
  backoffMaxMs: 1_000,
  ejectAfter: 3,
  ejectMs: 1_000,
  ejectMaxMs: 30_000,
  ejectPercentMax: 50,
  pendingMax: 10_000,
}

export const DEFAULT_POLICY: ResolvedPolicy = { ...DEFAULTS, stayMs: 0 }

/** The evidence against a host or connection takes about this many checks. */
export const CHECKS_PER_TIMEOUT = 4
const DEFAULT_CHECK_MS = 50
const DEFAULT_GRACE_MS = 1_250
const REPORT_LIMIT_MS_MIN = 500

/** How often a client checks a host or connection that keeps it waiting. */
export function checkIntervalMs({ stayMs }: ResolvedPolicy): number {
  return stayMs === 0 ? DEFAULT_CHECK_MS : stayMs / CHECKS_PER_TIMEOUT
}

/** How often a client tests the host and the connection of a subscription or blocking command. */
export function listenIntervalMs({ stayMs }: ResolvedPolicy): number {
  return stayMs === 0 ? CHECKS_PER_TIMEOUT * DEFAULT_CHECK_MS : stayMs / 2
}

/**
 * How long a client stays with a host or connection if leaving loses something: the outcome of a call that is not safe to
 * repeat, or the messages of a subscription. Applications rely on surviving a shorter pause.
 */
export function graceMs({ stayMs }: ResolvedPolicy): number {
  return stayMs === 0 ? DEFAULT_GRACE_MS : stayMs
}

/** The node's time limit for a health report. A shorter one would make a busy node report faults. */
export function reportLimitMs({ attemptTimeoutMs }: FailoverPolicy): number {
  return Math.max(REPORT_LIMIT_MS_MIN, Math.ceil(attemptTimeoutMs / 2))
}

/** The server remembers a Milvus request id for 10 minutes, so no call may retry for longer. */
export const DEADLINE_MS_MAX = 540_000

const RANGES: Partial<Record<keyof FailoverPolicy, readonly [number, number]>> = {
  deadlineMs: [1, DEADLINE_MS_MAX],
  hedgeAfterMs: [0, Number.POSITIVE_INFINITY],
  ejectPercentMax: [0, 100],
}
const DEFAULT_RANGE = [1, 86_400_000] as const

/** `otherNames`: the remaining options of the caller. Any other name is reported as a misspelling. */
export function resolvePolicy(options: FailoverOptions, otherNames: readonly string[]): ResolvedPolicy {
  if (options.username !== undefined && options.password === undefined)
    throw new TypeError('username requires password')
  const policy = { ...DEFAULTS }
  for (const [name, value] of Object.entries<unknown>(options)) {
    if (value === undefined || ['hosts', 'username', 'password', 'tls', ...otherNames].includes(name))
      continue
    if (!Object.hasOwn(policy, name)) throw new TypeError(`unknown option ${name}`)
    const [least, most] = RANGES[name as keyof FailoverPolicy] ?? DEFAULT_RANGE
    if (typeof value !== 'number' || !(value >= least && value <= most))
      throw new RangeError(`${name} must be a number from ${least} to ${most}`)
    policy[name as keyof FailoverPolicy] = value
  }
  return { ...policy, stayMs: options.attemptTimeoutMs ?? 0 }
}

export type HostAddress = { readonly name: string; readonly host: string; readonly port: number }

export function parseHosts(hosts: readonly string[], defaultPort: number): readonly HostAddress[] {
  if (!Array.isArray(hosts) || hosts.length === 0)
    throw new TypeError('hosts must be an array with at least one address')
  return hosts.map((text: unknown, index) => {
    const match = typeof text === 'string' ? /^(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d+))?$/i.exec(text) : null
    const port = Number(match?.[3] ?? defaultPort)
    // Do not include the value in the error, because it may be a URL with a password.
    if (match === null || port < 1 || port > 65_535)
      throw new TypeError(`hosts[${index}] must have the form host, host:port or [IPv6]:port`)
    const host = match[1] ?? (match[2] as string)
    return { name: match[1] === undefined ? `${host}:${port}` : `[${host}]:${port}`, host, port }
  })
}
