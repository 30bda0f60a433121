/** Wires a node's environment interfaces to their real implementations. */

import { hostname } from 'node:os'
import { join } from 'node:path'
import { statusOf } from '../base/operation-latencies.ts'
import type { Logger } from '../env/logger.ts'
import { createRocksEngineStore } from '../env-node/engine/rocksdb-store.ts'
import type { EventLoopMonitor } from '../env-node/event-loop-monitor.ts'
import { fileIdsOf } from '../env-node/files/file-ids.ts'
import { createNodeDisk } from '../env-node/files/node-disk.ts'
import { createNodeKeepalive } from '../env-node/keepalive/node-keepalive.ts'
import type { DirectoryFence } from '../env-node/locks/directory-fence.ts'
import { NodeLua } from '../env-node/lua/node-lua.ts'
import { createHttpClient } from '../env-node/network/http-client.ts'
import { createNodeNetwork, type NodeNetworkOptions } from '../env-node/network/node-network.ts'
import type { TlsGate } from '../env-node/network/tls-gate.ts'
import { createNodeClock } from '../env-node/node-clock.ts'
import { createNodeCompression } from '../env-node/node-compression.ts'
import { createNodePasswordHasher } from '../env-node/node-password-hasher.ts'
import { createNodeRandom } from '../env-node/node-random.ts'
import type { GuardEvent } from '../env-node/object-store/endpoint-guard.ts'
import { createObjectStores } from '../env-node/object-store/open-object-store.ts'
import type { Watchdog } from '../env-node/watchdog.ts'
import type { BackupWorld } from '../server/backup/service/backup-options.ts'
import type { Measurements } from '../server/common/measurements.ts'
import { timedDisk, timedEngines } from '../server/monitoring/timed-world.ts'
import type { World } from '../server/node/node-options.ts'
import { INDEX_DIRECTORY } from '../server/tables/index-copies/index-directory.ts'
import { setLanguageLoaders } from '../state/tables/text/language-libraries.ts'
import { LOG_DIRECTORY } from '../storage/log/open-shared-log.ts'
import { LANGUAGE_PACKAGES } from './language-packages.ts'
import type { ListenerLimits } from './listener-limits.ts'
import { createPeerNetwork, loadPeerCertificates } from './peer-network.ts'
import { ThreadViews } from './views-thread.ts'

export type ComposedWorld = {
  readonly world: World
  /** Loads the procedure module, if there is one. Rejects with `invalidConfiguration` if it is broken. */
  loadProcedures(): Promise<void>
  /** Call after the node has stopped. */
  close(): Promise<void>
}

/** The interfaces through which a node reaches its host's clock, disk and peer links. */
export type Devices = {
  readonly [Name in 'clock' | 'disk' | 'engines' | 'peerNetwork' | 'keepalive']: NonNullable<World[Name]>
}

export type WorldParts = {
  readonly fence: DirectoryFence
  readonly isTemporary: boolean
  /** A logger that also counts errors in `measurements`. */
  readonly logger: Logger
  readonly measurements: Measurements
  readonly limits: ListenerLimits
  readonly electionTimeoutMs: number
  readonly watchdog: Watchdog | null
  readonly loop: EventLoopMonitor
  /** Null: peers connect without TLS. */
  readonly peerCertificates: string | null
  /** Undefined: Redis clients connect without TLS. */
  readonly redisGate: TlsGate | undefined
  /** The only endpoints, besides the providers' own, that may receive the node's object store credentials. */
  readonly storeEndpoints: readonly string[]
  /** The absolute path of the procedure module. */
  readonly procedures: string | null
  /** Lets a drill inject faults. The wrappers lie below the node's measurements, which therefore see the faults. */
  readonly wrapDevices?: ((devices: Devices) => Devices) | undefined
}

export function composeWorld(parts: WorldParts): ComposedWorld {
  const { fence, isTemporary, logger, measurements, limits, watchdog, loop, peerCertificates, redisGate } =
    parts
  const { directory } = fence
  const certificates = peerCertificates === null ? null : loadPeerCertificates(peerCertificates, logger)
  const keepalive = createNodeKeepalive(parts.electionTimeoutMs, certificates, (update) =>
    watchdog?.updateKeepalives(update),
  )
  const clock = createNodeClock((lateMs) => {
    loop.timerFired(lateMs)
    keepalive.recordTurn()
  })
  const disk = createNodeDisk({
    directory,
    fence,
    ...(watchdog === null ? {} : { dedicatedProgress: watchdog }),
  })
  const plain: NodeNetworkOptions = {
    limiter: limits.redis,
    onAcceptFault: (fault) => logger.warning('a connection could not be accepted', { error: fault }),
  }
  const network = createNodeNetwork(redisGate === undefined ? plain : { ...plain, gate: redisGate })
  const peerNetwork =
    certificates === null
      ? createNodeNetwork({ ...plain, limiter: limits.peer })
      : createPeerNetwork(certificates, limits.peer, logger)
  const engineDirectory = join(directory, 'engines')
  const engines = createRocksEngineStore({ directory: engineDirectory, log: logger, fence, isTemporary })
  const random = createNodeRandom()
  const stores = createObjectStores({
    clock,
    random,
    log: logger,
    fence,
    onEvent: (event) => timeStoreCall(measurements, event),
    endpoints: parts.storeEndpoints,
  })
  setLanguageLoaders(LANGUAGE_PACKAGES)
  const views = new ThreadViews(join(directory, INDEX_DIRECTORY), logger, fence, parts.procedures)
  const lua = new NodeLua()
  const real: Devices = { clock, disk, engines, peerNetwork, keepalive }
  const devices = parts.wrapDevices?.(real) ?? real
  const world: World = {
    ...devices,
    random,
    disk: { ...timedDisk(devices.disk, measurements.openCalls), isTemporary },
    diskLost: fence.lost,
    network,
    engines: timedEngines(devices.engines, measurements.openCalls),
    engineSpace: engines,
    onDiskAvailable: (bytes, marginBytes) => views.setDiskAvailable(bytes, marginBytes),
    logger,
    passwordHasher: createNodePasswordHasher(),
    http: createHttpClient(),
    measurements,
    backups: composeBackups(stores, directory),
    views,
    indexStorage: { disk: devices.disk },
    lua,
  }
  return {
    world,
    loadProcedures: () => views.loadProcedures(),
    close: async () => {
      lua.close()
      await views.end()
      await disk.close()
    },
  }
}

function timeStoreCall({ latencies }: Measurements, event: GuardEvent): void {
  if (event.kind !== 'call') return
  const status = event.error === null ? 'success' : statusOf(event.error)
  latencies.histogram('object-store', status).add(event.tookMs)
}

function composeBackups(stores: BackupWorld['stores'], directory: string): BackupWorld {
  // The data directory itself may be the root of a volume, whose inode number is the same on every volume.
  const fileIds = (): Promise<readonly string[]> => fileIdsOf(join(directory, LOG_DIRECTORY))
  return { stores, compression: createNodeCompression(), fileIds, site: `${hostname()}:${directory}` }
}
