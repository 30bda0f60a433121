/**
 * Starts and stops a real node: locks the data directory, opens the listeners (HTTP first, so that probes are
 * answered during recovery), starts the node and publishes its endpoints. Signals and exit codes belong to the caller.
 *
 * Failure model: a failed start releases everything that it acquired, and its error reports the option to change.
 */

import { resolve } from 'node:path'
import { servePage } from '../api/browse/serve-page.ts'
import { serveCalls } from '../api/wire/serve-calls.ts'
import { toStorageError } from '../base/errors/errors.ts'
import { atScopeEnd } from '../env/disposal.ts'
import type { HttpHandler, HttpListener } from '../env/http.ts'
import type { Logger } from '../env/logger.ts'
import { createEventLoopMonitor, type EventLoopMonitor } from '../env-node/event-loop-monitor.ts'
import { waitForFileCalls } from '../env-node/files/busy-files.ts'
import { realPathOf } from '../env-node/files/real-path.ts'
import type { GrpcListener } from '../env-node/grpc/grpc-server.ts'
import { tuneAllocator } from '../env-node/load-addon.js'
import type { DirectoryFence } from '../env-node/locks/directory-fence.ts'
import { clearHolder } from '../env-node/locks/directory-lock.ts'
import { HTTP_LIMITS, listenHttp } from '../env-node/network/http-server.ts'
import { searchKernel } from '../env-node/vector-index/native-kernels.ts'
import { startWatchdog, type Watchdog } from '../env-node/watchdog.ts'
import { START_ATTEMPTS_MAX, startsAgain, type Takeover } from '../server/backup/lease/takeover.ts'
import { countingLogger, createMeasurements } from '../server/common/measurements.ts'
import type { Metric } from '../server/common/metrics-text.ts'
import { ERAFT_WARNING } from '../server/gateway/eraft/eraft-privileges.ts'
import { findNotReady, makeHttpRoutes, PROBE_PATHS } from '../server/monitoring/http/http-routes.ts'
import { startNode } from '../server/node/node.ts'
import type { NodeOptions, RunningNode, World } from '../server/node/node-options.ts'
import { composeWorld, type WorldParts } from './compose-world.ts'
import { makeAssetLoader } from './dashboard/load-assets.ts'
import { acquireDataDirectory, makeDataPrivate } from './data-directory.ts'
import { Diagnostics } from './diagnostics/diagnostics.ts'
import { type Endpoints, removeEndpoints, WAITING_FILE, writeEndpoints } from './endpoints-file.ts'
import { explainDirectory, explainFailure } from './explain-failure.ts'
import { listenEraft } from './listen-eraft.ts'
import { listenMilvus, type MilvusListener } from './listen-milvus.ts'
import { createListenerLimits, type ListenerLimits } from './listener-limits.ts'
import { localHost, nodeOptionsFrom, storeEndpointsFrom } from './node-options-from.ts'
import { loadBackupKey, loadPassword } from './options/load-options.ts'
import type { ResolvedOptions } from './options/resolved-options.ts'
import { isLoopback } from './options/validate-options.ts'
import { showAddress, toStoreUrl } from './options/value-kinds.ts'
import { makeProcessMetrics } from './process-metrics.ts'
import { hasReplacement, settleReplacement } from './restore/replace-data.ts'
import type { StartupRestore } from './restore/restore-if-empty.ts'
import type { AttachedProcesses } from './sharing/attached-processes.ts'
import { listenLocally } from './sharing/listen-locally.ts'
import type { Greeting } from './sharing/local-sockets.ts'
import type { ClientTls } from './tls/client-tls.ts'
import { UNBOUND_NETWORK, unboundListener } from './unbound-network.ts'

export type Runtime = {
  readonly node: RunningNode
  readonly endpoints: Endpoints
  readonly fence: DirectoryFence
  /** Also serves on Unix sockets in the data directory, until `stop`. */
  share(greeting: Greeting, attached: AttachedProcesses): Promise<void>
  /** Hands over leadership, drains requests and releases every resource. */
  stop(): Promise<void>
}

export type RuntimeHost = {
  readonly processId: number
  readonly logger: Logger
  /** Whether the watchdog thread logs text instead of JSON. */
  readonly isPretty: boolean
  /** Default: all. A node without a peer listener is standalone, and runs no watchdog. */
  readonly listeners?: Listeners
  /** If set, a single node fails on corruption that it cannot repair, so that the caller can restore a backup. */
  readonly failsOnCorruption?: boolean
  /** See `NodeOptions.isOffline`. */
  readonly isOffline?: boolean
  /** See `Disk.isTemporary`. */
  readonly isTemporary?: boolean
  /** See `StartRequest.isRestart`. */
  readonly isRestart?: boolean
  readonly versionLimit?: NodeOptions['versionLimit']
  /** See `NodeOptions.onOldVersion`. `directory` is locked. */
  readonly onOldVersion?: ((clusterVersion: number, directory: string) => void | Promise<void>) | undefined
  readonly wrapDevices?: WorldParts['wrapDevices']
}

export type Listeners = Readonly<Record<'redis' | 'milvus' | 'http' | 'peer', boolean>>

const ALL_LISTENERS: Listeners = { redis: true, milvus: true, http: true, peer: true }

/**
 * A replica replays its log while the node opens the next one. On a nearly full disk, that can start a compaction which takes all
 * free space for a second, and so fails the start. On the next attempt that compaction begins when its engine opens, and the
 * engine waits for it to end (rocksdb-space.ts).
 */
const FULL_DISK_ATTEMPTS = 3

type Cleanup = () => void | Promise<void>

export async function startRuntime(resolved: ResolvedOptions, host: RuntimeHost): Promise<Runtime> {
  tuneAllocator()
  for (let attempt = 1; ; attempt++) {
    const cleanups = new AsyncDisposableStack()
    const progress = { isRecovering: false }
    try {
      const started = await start(resolved, host, deferTo(cleanups, host.logger), progress)
      return { ...started, stop: () => cleanups.disposeAsync() }
    } catch (thrown) {
      await cleanups
        .disposeAsync()
        .catch((error: unknown) => host.logger.error('cleanup after a failed start failed', { error }))
      const error = explainFailure(thrown, resolved)
      if (startsAgain(thrown) && attempt < START_ATTEMPTS_MAX) {
        host.logger.warning('the takeover did not succeed; starting again', { error })
        continue
      }
      if (error.name !== 'diskFull' || !progress.isRecovering || attempt >= FULL_DISK_ATTEMPTS) throw error
      host.logger.warning('the disk was full during the start; starting again', { error })
    }
  }
}

/** Deferred cleanups run in reverse order. `progress.isRecovering` is set once any restore has ended, and the node opens its data. */
async function start(
  resolved: ResolvedOptions,
  { processId, isPretty, listeners = ALL_LISTENERS, ...host }: RuntimeHost,
  defer: (cleanup: Cleanup) => void,
  progress: { isRecovering: boolean },
): Promise<Omit<Runtime, 'stop'>> {
  const [password, backupKey] = [await loadPassword(resolved), await loadBackupKey(resolved)]
  const fence = await lockDirectory(resolved, { processId, logger: host.logger }, !listeners.peer, defer)
  const values = { ...resolved.values, 'data-dir': fence.directory }
  const measurements = createMeasurements({ monotonicMs: () => performance.now() })
  const diagnostics = new Diagnostics(resolved, host.logger)
  const logger = countingLogger(diagnostics.logger, measurements.errors)
  if (listeners.peer || listeners.http) warnOfExposure(resolved, listeners, logger)
  let serving: RunningNode | null = null
  const ports = await openPorts(resolved, { listeners, password, logger }, () => serving, defer)
  const { http, eraft, milvus, tls, limits, loop, processMetrics, routes } = ports
  const watchdog = listeners.peer ? await watch(resolved, logger, isPretty) : null
  defer(() => watchdog?.stop())
  const login = { password, allowsNoPassword: values['allow-no-password'], ...hostOptions(host, listeners) }
  const restore = { resolved, fence, processId, login, listeners, logger, defer }
  const takeover = await restoreIfAsked({ ...restore, isRestart: host.isRestart === true })
  const parts = { fence, logger, measurements, limits, watchdog, loop, redisGate: tls?.redis }
  const composed = composeWorld({ ...parts, ...worldSettings(values, host) })
  defer(() => composed.close())
  await composed.loadProcedures()
  const options = nodeOptionsFrom(values, {
    httpAddress: http.address,
    eraftAddress: eraft?.address ?? null,
    milvusAddress: milvus?.address ?? null,
    processId,
    password,
    processMetrics,
    backupKey,
    takeover,
  })
  const publish = (started: RunningNode, file?: string): Promise<Endpoints> => {
    const endpoints = { ...endpointsOf(started, options, { http, eraft, milvus }), ...tlsEndpoints(resolved) }
    return publishEndpoints(fence, listeners, endpoints, file)
  }
  progress.isRecovering = true
  const node = await startNode(restrict(composed.world, listeners), {
    ...options,
    ...hostOptions(host, listeners),
    ...diagnostics.nodeOptions,
    eventLoopDelayMs: () => loop.read().p99Ms,
    onOldVersion: async (clusterVersion, waiting) => {
      await host.onOldVersion?.(clusterVersion, fence.directory)
      serving = waiting
      // The file of a killed process would hide this one from admin commands.
      await withdrawEndpoints(fence)
      await publish(waiting, WAITING_FILE)
    },
  }).finally(() => withdrawEndpoints(fence, WAITING_FILE))
  serving = node
  node.serveCalls(serveCalls(node, toStoreUrl))
  defer(() => awaitStop(node.stop(ports.drainGrpc()), fence, logger))
  defer(() => diagnostics.stop())
  defer(() => withdrawEndpoints(fence))
  const endpoints = await publish(node)
  const local = { node, fence, routes, limits, logger }
  return { node, endpoints, fence, share: (...args) => listenLocally(local, ...args, defer) }
}

type Ports = {
  readonly http: HttpListener
  readonly eraft: GrpcListener | null
  readonly milvus: MilvusListener | null
  readonly tls: ClientTls | null
  readonly limits: ListenerLimits
  readonly loop: EventLoopMonitor
  readonly processMetrics: () => readonly Metric[]
  readonly routes: HttpHandler
  readonly drainGrpc: () => Promise<unknown>
}

/** Opens the HTTP and gRPC listeners, which answer before the node does. `serving` returns null until then. */
async function openPorts(
  resolved: ResolvedOptions,
  { listeners, password, logger }: { listeners: Listeners; password: string | null; logger: Logger },
  serving: () => RunningNode | null,
  defer: (cleanup: Cleanup) => void,
): Promise<Ports> {
  const { values } = resolved
  const tls = await startTls(resolved, logger, defer)
  const loop = createEventLoopMonitor()
  const limits = createListenerLimits(values, () => requiresLogin(serving(), password), logger)
  const processMetrics = makeProcessMetrics(loop, limits.metrics)
  const routes = routesOf(resolved, serving, processMetrics, password)
  const http = await openHttp(resolved, listeners.http ? routes : null, logger, tls, limits)
  defer(() => http.close())
  const eraft = await listenEraft(values, () => serving()?.eraft ?? null, logger, tls?.eraft, limits.eraft)
  const closeEraft = deferOnce(defer, () => eraft?.close(values['drain-timeout']))
  const milvus = listeners.milvus ? await openMilvus(resolved, serving, logger, tls, limits) : null
  const closeMilvus = deferOnce(defer, () => milvus?.close(values['drain-timeout']))
  const drainGrpc = () => Promise.all([closeMilvus(), closeEraft()])
  return { http, eraft, milvus, tls, limits, loop, processMetrics, routes, drainGrpc }
}

function worldSettings(values: ResolvedOptions['values'], host: Partial<RuntimeHost>) {
  return {
    isTemporary: host.isTemporary === true,
    electionTimeoutMs: values['election-timeout'],
    peerCertificates: values['peer-tls-dir'],
    storeEndpoints: storeEndpointsFrom(values),
    // A command that opens a stopped node's data calls no procedure, and must work without the module.
    procedures: values.procedures === null || host.isOffline === true ? null : resolve(values.procedures),
    wrapDevices: host.wrapDevices,
  }
}

function hostOptions(host: Partial<RuntimeHost>, listeners: Listeners): Partial<NodeOptions> {
  return {
    isStandalone: !listeners.peer,
    isOffline: host.isOffline === true,
    hasClientPorts: listeners.redis || listeners.milvus || listeners.http,
    failsOnCorruption: host.failsOnCorruption === true,
    versionLimit: host.versionLimit,
    searchKernel,
  }
}

/** Whether clients must log in. Until the node is serving, that depends only on whether a password is configured. */
function requiresLogin(node: RunningNode | null, password: string | null): boolean {
  return node === null ? password !== null : node.access.anonymous === null
}

/**
 * Finishes an interrupted data replacement. This runs even without `restore-on-corruption`, because part of the data may
 * already have been moved.
 */
async function finishReplacement(directory: string, processId: number, logger: Logger): Promise<void> {
  if (!hasReplacement(directory)) return
  const { lock } = await acquireDataDirectory(directory, processId)
  using _cleanup = atScopeEnd(() => lock.release())
  const quarantine = await settleReplacement(directory)
  if (quarantine !== null)
    logger.error(
      'finished replacing the data; holdfast quarantine list shows why, and which writes are lost',
      {
        quarantine,
      },
    )
}

/** Call once the probes are answered, so that a supervisor does not kill a long restore. */
async function restoreIfAsked(request: StartupRestore): Promise<Takeover | null> {
  if (!request.resolved.values['restore-if-empty']) return null
  const { restoreIfEmpty } = await import('./restore/restore-if-empty.ts')
  return restoreIfEmpty(request)
}

async function lockDirectory(
  resolved: ResolvedOptions,
  { processId, logger }: Pick<RuntimeHost, 'processId' | 'logger'>,
  isEmbedded: boolean,
  defer: (cleanup: Cleanup) => void,
): Promise<DirectoryFence> {
  const directory = realPathOf(resolve(resolved.values['data-dir']))
  await finishReplacement(directory, processId, logger)
  const { lock } = await acquireDataDirectory(directory, processId, isEmbedded).catch((thrown: unknown) => {
    throw explainDirectory(thrown, resolved)
  })
  // The polls of the fence and the owner record can outlast the lock, and an embedded node's thread exits next.
  if (isEmbedded) defer(waitForFileCalls)
  defer(() => lock.release())
  if (isEmbedded) defer(() => clearHolder(lock.fence))
  await makeDataPrivate(directory, logger)
  return lock.fence
}

/** A node that has lost its directory cannot flush to it. `node.failed` reports that, so the stop fails only if writes are lost with it. */
async function awaitStop(stopping: Promise<void>, fence: DirectoryFence, logger: Logger): Promise<void> {
  try {
    await stopping
  } catch (error) {
    if (toStorageError(error).name === 'writesNotStored' || (await fence.check()) === null) throw error
    logger.info('the node stopped without flushing, because it lost its data directory', { error })
  }
}

async function publishEndpoints(
  fence: DirectoryFence,
  listeners: Listeners,
  endpoints: Endpoints,
  file?: string,
): Promise<Endpoints> {
  await fence.verify()
  if (listeners.redis && listeners.http) await writeEndpoints(fence.directory, endpoints, file)
  return endpoints
}

async function withdrawEndpoints(fence: DirectoryFence, file?: string): Promise<void> {
  if ((await fence.check()) === null) await removeEndpoints(fence.directory, file)
}

async function startTls(
  { values }: ResolvedOptions,
  logger: Logger,
  defer: (cleanup: Cleanup) => void,
): Promise<ClientTls | null> {
  const directory = values['client-tls-dir']
  if (directory === null) return null
  const { startClientTls } = await import('./tls/client-tls.ts')
  const tls = await startClientTls({ directory, clientCaFile: values['client-ca-file'] }, logger)
  defer(() => tls.stop())
  return tls
}

function tlsEndpoints({ values }: ResolvedOptions): Pick<Endpoints, 'tls'> {
  const directory = values['client-tls-dir']
  if (directory === null) return {}
  return {
    tls: { directory: resolve(directory), requiresClientCertificate: values['client-ca-file'] !== null },
  }
}

/** `routes`: null if the port stays closed. */
async function openHttp(
  { values }: ResolvedOptions,
  routes: HttpHandler | null,
  logger: Logger,
  tls: ClientTls | null,
  limits: ListenerLimits,
): Promise<HttpListener> {
  const address = { host: values.host, port: values['http-port'] }
  if (routes === null) return unboundListener(address)
  const httpTls = tls === null ? undefined : { gate: tls.http, openPaths: PROBE_PATHS }
  return listenHttp(address, routes, logger, HTTP_LIMITS, httpTls, limits.http)
}

function openMilvus(
  { values }: ResolvedOptions,
  node: () => RunningNode | null,
  logger: Logger,
  tls: ClientTls | null,
  limits: ListenerLimits,
): Promise<MilvusListener> {
  const address = { host: values.host, port: values['milvus-port'] }
  const isReady = (): boolean => {
    const status = node()?.status()
    return status !== undefined && findNotReady(status).length === 0
  }
  return listenMilvus(
    address,
    { service: () => node()?.milvus ?? null, isReady },
    logger,
    tls?.milvus,
    limits.milvus,
  )
}

function routesOf(
  { values }: ResolvedOptions,
  node: () => RunningNode | null,
  processMetrics: () => readonly Metric[],
  initialPassword: string | null,
): HttpHandler {
  const dashboard = {
    state: () => node()?.dashboard.state() ?? null,
    assets: makeAssetLoader(),
  }
  const data = {
    handler: () => {
      const serving = node()
      return serving === null ? null : servePage(serving, toStoreUrl)
    },
    hosts: [values.host, values['advertise-host'] ?? values.host],
  }
  const login = { access: () => node()?.access ?? null, hasPassword: (initialPassword ?? '') !== '' }
  return makeHttpRoutes({ node, processMetrics, dashboard, data, login })
}

function restrict(world: World, { redis, peer }: Listeners): World {
  return {
    ...world,
    network: redis ? world.network : UNBOUND_NETWORK,
    peerNetwork: peer ? (world.peerNetwork ?? world.network) : UNBOUND_NETWORK,
  }
}

/** The node can stop while `share` opens its sockets. A cleanup that is deferred after the stop has begun therefore runs at once. */
function deferTo(cleanups: AsyncDisposableStack, logger: Logger): (cleanup: Cleanup) => void {
  return (cleanup) => {
    if (!cleanups.disposed) return cleanups.defer(cleanup)
    Promise.try(cleanup).catch((error: unknown) => logger.error('cleanup after the stop failed', { error }))
  }
}

/** Returns a function that runs the cleanup early, in which case it does not run again. */
function deferOnce(defer: (cleanup: Cleanup) => void, cleanup: Cleanup): Cleanup {
  const pending = [cleanup]
  const run: Cleanup = () => pending.pop()?.()
  defer(run)
  return run
}

function endpointsOf(
  node: RunningNode,
  options: NodeOptions,
  { http, eraft, milvus }: { http: HttpListener; eraft: GrpcListener | null; milvus: MilvusListener | null },
): Endpoints {
  const host = localHost(options.host)
  return {
    nodeId: node.nodeId,
    pid: options.processId,
    redis: { host, port: node.endpoints.redis.port },
    milvus: milvus === null ? null : { host, port: milvus.address.port },
    http: { host, port: http.address.port },
    peer: { host, port: node.endpoints.peer.port },
    ...(eraft === null ? {} : { eraft: { host, port: eraft.address.port } }),
  }
}

/** The watchdog only observes: the node continues if its thread dies. */
async function watch(resolved: ResolvedOptions, logger: Logger, isPretty: boolean): Promise<Watchdog> {
  const port = resolved.values['livez-port']
  const watchdog = await startWatchdog({
    listen: port === null ? null : { host: resolved.values.host, port },
    isPretty,
    onDeath: (error) =>
      logger.error('the watchdog thread died; event loop stalls are no longer detected', { error }),
  })
  if (watchdog.address !== null)
    logger.info('the watchdog serves GET /livez', { address: showAddress(watchdog.address) })
  return watchdog
}

function warnOfExposure({ values }: ResolvedOptions, listeners: Listeners, logger: Logger): void {
  if (values['eraft-port'] !== null && (values.password ?? values['password-file']) !== null)
    logger.warning(ERAFT_WARNING)
  if (isLoopback(values.host)) return
  if (values['force-insecure-bind']) {
    logger.warning('force-insecure-bind exposes ports to other hosts', { host: values.host })
    return
  }
  if (listeners.peer && values['peer-tls-dir'] === null)
    logger.warning('nodes exchange data in clear text; set peer-tls-dir unless the network is private', {
      host: values.host,
    })
  if (listeners.http && values['client-ca-file'] === null)
    logger.warning(
      '/status and /metrics are exposed without a password; restrict the HTTP port with a firewall',
      { host: values.host },
    )
}
