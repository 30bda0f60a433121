/** The official Milvus SDK with failover: one SDK client per host, behind an object with the SDK's methods. */

import { randomUUID } from 'node:crypto'
import { EventEmitter } from 'node:events'
import type * as Sdk from '@zilliz/milvus2-sdk-node'
import type { Request } from './call.ts'
import { SYSTEM_ENV } from './client-env.ts'
import { Failover } from './failover.ts'
import type { FailoverEvents, HostState } from './host-pool.ts'
import { loadPeer } from './load-peer.ts'
import { classifyMilvus } from './milvus-errors.ts'
import { type Arguments, type Method, MilvusHost } from './milvus-host.ts'
import { DEADLINE_MS_MAX, type FailoverOptions, parseHosts, resolvePolicy } from './policy.ts'
import { type HostTls, resolveTls } from './tls.ts'
import { NO_SERVER_NAME } from './tls-socket.ts'

export type MilvusClientOptions = FailoverOptions & {
  /** Passed to each `MilvusClient`, for example `database`. Its address and retry options are ignored. */
  readonly milvus?: Partial<Sdk.ClientConfig>
}

type PerHostName = 'connect' | 'session' | 'reconnectToPrimary' | 'getTelemetry'
type MethodName = {
  [Name in keyof Sdk.MilvusClient]: Sdk.MilvusClient[Name] extends (...args: never[]) => unknown
    ? Name
    : never
}[keyof Sdk.MilvusClient]

export type FailoverMilvus = Pick<Sdk.MilvusClient, Exclude<NonNullable<MethodName>, PerHostName>> &
  EventEmitter<{ [Name in keyof FailoverEvents]: [FailoverEvents[Name]] }> & { hosts(): readonly HostState[] }

const SDK = '@zilliz/milvus2-sdk-node'
const MILVUS_PORT = 19_530
const PER_HOST = /^(_.*|constructor|connect|session|reconnectToPrimary|getTelemetry|closeConnection)$/
const READ =
  /^(search|hybridSearch|query|count|runAnalyzer|(get|describe|batchDescribe|has|list|show|check|select).*)$/
const ONCE = /^(insert|upsert|delete|deleteEntities)$/
const IDEMPOTENT = /^(createCollection|createIndex|refreshLoad|(load|flush).*)$/

/**
 * Resolves with a Milvus client when one host has answered.
 *
 * @example
 * const milvus = await connectMilvus({ hosts: ['db1', 'db2', 'db3'] })
 * await milvus.insert({ collection_name: 'docs', data: [{ id: 1, vector: [1, 2] }] })
 * @throws `TypeError` or `RangeError` for a bad option; a {@link FailoverError} with `deadlineExceeded` if no host
 * answers.
 */
export async function connectMilvus(options: MilvusClientOptions): Promise<FailoverMilvus> {
  const policy = resolvePolicy(options, ['milvus'])
  const addresses = parseHosts(options.hosts, MILVUS_PORT)
  const tlsOf = resolveTls(options.tls)
  const { MilvusClient, promisify } = await loadPeer(SDK, () => import('@zilliz/milvus2-sdk-node'))
  const { version } = MilvusClient.sdkInfo
  // Older versions may drop the request id, and a retry would then write twice.
  if (Number.parseInt(version, 10) < 3)
    throw new Error(`holdfast/client needs ${SDK} 3 or later, not ${version}`)
  const hosts = addresses.map(({ name, host }) => {
    const config = sdkConfig(name, options, policy.deadlineMs)
    const sdk = tlsOf === null ? new MilvusClient(config) : createSecured(MilvusClient, config, tlsOf(host))
    return new MilvusHost(name, sdk, { MilvusClient, promisify }, policy.attemptTimeoutMs)
  })
  const client = new EventEmitter()
  const emit = (name: string, event: object): void => queueMicrotask(() => client.emit(name, event))
  const failover = new Failover({ hosts, policy, ...SYSTEM_ENV, emit })
  const methods: Record<string, unknown> = {
    hosts: () => failover.states,
    closeConnection: async () => {
      await failover.drain()
      return (await Promise.all(hosts.map((host) => host.close())))[0]
    },
  }
  const template = (hosts[0] as MilvusHost).sdk as unknown as Record<string, Method>
  for (const name of methodNames(template)) {
    // Iterators fetch their pages through this object, so that each page can fail over.
    if (name.endsWith('Iterator')) methods[name] = template[name]
    else if (name === 'use' || name === 'useDatabase')
      methods[name] = async (data: Arguments) =>
        (await Promise.all(hosts.map((host) => host.invoke(name, data))))[0]
    else
      methods[name] = (data?: Arguments | Arguments[], ...rest: unknown[]) =>
        call(failover, hosts, name, data, rest)
  }
  const milvus = Object.assign(client, methods) as unknown as FailoverMilvus
  try {
    await failover.run({
      operation: 'connect',
      kind: 'read',
      send: (host, remainingMs) => host.ping(remainingMs),
      classify: classifyMilvus,
    })
  } catch (error) {
    await milvus.closeConnection()
    throw error
  }
  return milvus
}

async function call(
  failover: Failover<MilvusHost>,
  hosts: readonly MilvusHost[],
  operation: string,
  data: Arguments | Arguments[] | undefined,
  rest: readonly unknown[],
): Promise<unknown> {
  const kind = kindOf(operation)
  // `createIndex` also takes an array of requests.
  const requests = Array.isArray(data) ? data : [data]
  const deadlineMs = deadlineOf(requests)
  const id = kind === 'once' ? { client_request_id: requestId(requests[0]) } : {}
  const send = async (host: MilvusHost, timeout: number): Promise<unknown> => {
    await host.connect()
    const attempts = requests.map((request) => ({ ...request, ...id, timeout }))
    return host.invoke(operation, Array.isArray(data) ? attempts : attempts[0], rest)
  }
  try {
    return await failover.run({ operation, kind, deadlineMs, send, classify: classifyMilvus })
  } finally {
    if (kind === 'unsafe' || kind === 'idempotent') for (const host of hosts) host.forgetSchemas()
  }
}

/** The longest `timeout` of the requests. */
function deadlineOf(requests: readonly (Arguments | undefined)[]): number | undefined {
  const timeouts = requests.map((request) => request?.timeout).filter((timeout) => timeout !== undefined)
  if (!timeouts.every((timeout) => timeout >= 1 && timeout <= DEADLINE_MS_MAX))
    throw new RangeError(`timeout must be a number from 1 to ${DEADLINE_MS_MAX}`)
  return timeouts.length === 0 ? undefined : Math.max(...timeouts)
}

function kindOf(operation: string): Request<unknown, unknown>['kind'] {
  if (READ.test(operation)) return 'read'
  if (ONCE.test(operation)) return 'once'
  return IDEMPOTENT.test(operation) ? 'idempotent' : 'unsafe'
}

/** The application's own request id is kept, so that it can repeat a call whose outcome is unknown. */
function requestId(data: Arguments | undefined): string {
  const own = data?.['client_request_id'] ?? data?.['client-request-id']
  return typeof own === 'string' && own.startsWith('once:') ? own : `once:${randomUUID()}`
}

function methodNames(sdk: Record<string, unknown>): Set<string> {
  const names = new Set<string>()
  for (let level: object = sdk; level !== Object.prototype; level = Object.getPrototypeOf(level) as object)
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(level)))
      if (typeof value === 'function' && !PER_HOST.test(name)) names.add(name)
  return names
}

function sdkConfig(
  address: string,
  { milvus, username = 'root', password }: MilvusClientOptions,
  timeout: number,
): Sdk.ClientConfig {
  return {
    timeout,
    // The pool limits concurrent calls. Its channels share one connection.
    pool: { min: 1, max: 256 },
    ...(password === undefined ? {} : { username, password }),
    ...milvus,
    address,
    maxRetries: 0,
    __SKIP_CONNECT__: true,
    channelOptions: {
      'grpc.initial_reconnect_backoff_ms': 50,
      'grpc.max_reconnect_backoff_ms': 500,
      // Resolve names again quickly after a connection fails. By default, gRPC does so at most every 30 s.
      'grpc.dns_min_time_between_resolutions_ms': 500,
      // Disable service config lookup, or each name resolution would also query a TXT record.
      'grpc.service_config_disable_resolution': 1,
      'grpc.keepalive_time_ms': 2_000,
      'grpc.keepalive_timeout_ms': 3_000,
      ...milvus?.channelOptions,
    },
  }
}

/**
 * The SDK's own TLS options cannot verify an IP address, so this replaces the credentials that its constructor creates.
 * They come from the SDK's copy of grpc-js, which accepts no others.
 */
function createSecured(
  Base: typeof Sdk.MilvusClient,
  config: Sdk.ClientConfig,
  { secureContext, servername = NO_SERVER_NAME, checkServerIdentity }: HostTls,
): Sdk.MilvusClient {
  type Factory = { createFromSecureContext(context: object, options: object): unknown }
  class Secured extends Base {}
  Object.defineProperty(Secured.prototype, 'creds', {
    set(this: object, original: { readonly constructor: Factory }) {
      const value = original.constructor.createFromSecureContext(secureContext, { checkServerIdentity })
      Object.defineProperty(this, 'creds', { value })
    },
  })
  const channelOptions = { ...config.channelOptions, 'grpc.ssl_target_name_override': servername }
  return new Secured({ ...config, ssl: true, channelOptions })
}
