/** Validates the URL and the options of `connect()`. No message quotes the URL, because it may contain a password. */

import { connect as connectTcp, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { ConnectOptions } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import { type ByteString, utf8ToBytes } from '../../base/bytes.ts'
import { type ClientEnv, SYSTEM_ENV } from '../../client/client-env.ts'
import type { Emit } from '../../client/host-pool.ts'
import { type HostAddress, parseHosts, type ResolvedPolicy, resolvePolicy } from '../../client/policy.ts'
import { resolveTls } from '../../client/tls.ts'

/** Shared by all sockets, because each read is parsed before the next begins. */
const readBuffer = Buffer.allocUnsafeSlow(64 * 1024)

export type RemoteSettings = {
  readonly addresses: readonly HostAddress[]
  readonly env: ClientEnv
  /** Each new connection waits for this first. If it rejects with a `HoldfastError`, so do the calls that wait. */
  readonly untilServed?: () => Promise<void>
  /** Returns a socket that is still connecting. */
  readonly openSocket: (address: HostAddress) => Socket
  /** The commands that start each connection. */
  readonly setup: readonly (readonly ByteString[])[]
  readonly database: ByteString
  /** The database that `setup` selects. Default: 0. */
  readonly redisDatabase?: number
  readonly policy: ResolvedPolicy
  /** How long an operation without a deadline, such as a backup, is retried. Default: the policy's deadline. */
  readonly retryMs?: number
  /** Observes retries, hedges and ejections. */
  readonly emit?: Emit
}

const URL_PATTERN = /^holdfast(s?):\/\/(?:([^:/]*):([^/]*)@)?([^/?#@]+)(?:\/([^/?#@]*))?$/
const REDIS_PORT = 6379
const POLICY_OPTIONS = ['deadlineMs', 'attemptTimeoutMs', 'hedgeAfterMs'] as const

export function resolveSettings(url: string, options: ConnectOptions): RemoteSettings {
  const match = typeof url === 'string' ? URL_PATTERN.exec(url) : null
  if (match === null)
    throw invalidArgument(
      'the URL must have the form holdfast[s]://[user:password@]host[:port][,host[:port]...][/database], ' +
        'with special characters of the user and password percent-encoded',
    )
  checkOptions('connect()', options, [
    'username',
    'password',
    'tls',
    'redisDatabase',
    'clientName',
    'onLog',
    'maxWaitMs',
    ...POLICY_OPTIONS,
  ])
  const [, secure, urlUser, urlPassword, hostList = '', path] = match
  if (secure === '' && options.tls !== undefined)
    throw invalidArgument('the option tls requires a holdfasts:// URL')
  const { redisDatabase = 0, clientName, maxWaitMs: _maxWaitMs, onLog: _onLog, ...others } = options
  if (!Number.isInteger(redisDatabase)) throw invalidArgument('redisDatabase must be an integer')
  if (clientName !== undefined && (typeof clientName !== 'string' || !/^[!-~]{1,64}$/.test(clientName)))
    throw invalidArgument('clientName must be 1 to 64 printable ASCII characters, without spaces')
  try {
    const hosts = hostList.split(',')
    const username = options.username ?? (urlUser ? decodeURIComponent(urlUser) : undefined)
    const password =
      options.password ?? (urlPassword === undefined ? undefined : decodeURIComponent(urlPassword))
    const login = [username, password].filter((word) => word !== undefined)
    if (login.some((word) => typeof word !== 'string'))
      throw new TypeError('username and password must be strings')
    const tlsOf = secure === '' ? null : resolveTls(options.tls || true)
    return {
      addresses: parseHosts(hosts, REDIS_PORT),
      env: SYSTEM_ENV,
      openSocket: ({ host, port }) =>
        tlsOf === null ? connectPlain(host, port) : connectTls({ host, port, ...tlsOf(host) }),
      setup: [
        ...(password === undefined ? [] : [['auth', ...login.map(utf8ToBytes)]]),
        ...(redisDatabase === 0 ? [] : [['select', String(redisDatabase)]]),
        // Unlike CLIENT SETNAME, HELLO needs no ACL permission.
        ...(clientName === undefined ? [] : [['hello', '2', 'setname', clientName]]),
      ],
      database: utf8ToBytes(decodeURIComponent(path || 'default')),
      redisDatabase,
      policy: resolvePolicy({ ...others, hosts, username, password }, []),
    }
  } catch (error) {
    throw invalidArgument(`connect(): ${(error as Error).message}`)
  }
}

/** Emits `data` without the readable stream, which would allocate a buffer and schedule a tick for each reply. */
function connectPlain(host: string, port: number): Socket {
  // Bun 1.3 and Deno 2.5 accept `onread`, but do not implement it as Node.js does.
  if ('bun' in process.versions || 'deno' in process.versions) return connectTcp({ host, port })
  const callback = (length: number): true => {
    socket.emit('data', readBuffer.subarray(0, length))
    return true
  }
  const socket = connectTcp({ host, port, onread: { buffer: readBuffer, callback } })
  return socket
}
