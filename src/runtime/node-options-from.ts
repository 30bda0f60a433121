/** Converts the operator's options to the options of a node. */
import { arch, release, type } from 'node:os'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Address } from '../env/network.ts'
import { nodeMemory } from '../env-node/available-memory.ts'
import { parseObjectUrl } from '../env-node/object-store/object-url.ts'
import { processMemory } from '../env-node/process-memory.ts'
import type { Takeover } from '../server/backup/lease/takeover.ts'
import type { BackupKey } from '../server/backup/objects/backup-key.ts'
import { type BackupOptions, NO_SCHEDULE } from '../server/backup/service/backup-options.ts'
import type { Metric } from '../server/common/metrics-text.ts'
import type { NodeOptions } from '../server/node/node-options.ts'
import { findOwnHost, nodeIdOfAddress } from './member-defaults.ts'
import { DEFAULT_MAX_MEMORY_BYTES, type OptionValues } from './options/option-table.ts'
import { isLoopback } from './options/validate-options.ts'

/** The default of `archive-interval` with `restore-if-empty`. Such a node uploads at once, and only its alerts use the value. */
const HANDOVER_ARCHIVE_MS = 1_000

/** How long a starting node waits for former peers to connect. Peers redial a member at least every 500 ms. */
const REDIAL_WAIT_MS = 600
/**
 * The additional wait on a non-loopback address: a connection attempt that began while this host was down arrives only with
 * the next SYN retransmission.
 */
const SYN_RETRANSMISSION_MS = 1_000

export type Bound = {
  readonly httpAddress: Address
  readonly eraftAddress: Address | null
  readonly milvusAddress: Address | null
  readonly processId: number
  readonly password: string | null
  readonly processMetrics: () => readonly Metric[]
  readonly backupKey: BackupKey | null
  /** Set with `restore-if-empty`. */
  readonly takeover?: Takeover | null
}

export function nodeOptionsFrom(values: OptionValues, bound: Bound): NodeOptions {
  const members = values.members ?? []
  const advertiseHost =
    values['advertise-host'] ?? (isWildcard(values.host) ? findOwnHost(members) : values.host)
  return {
    nodeId: values['node-id'],
    host: values.host,
    advertiseHost,
    redisPort: values['redis-port'],
    peerPort: values['peer-port'],
    operatingSystem: `${type()} ${release()} ${arch()}`,
    dataDirectory: resolve(values['data-dir']),
    httpAddress: { host: advertiseHost, port: bound.httpAddress.port },
    ...(bound.eraftAddress === null
      ? {}
      : { eraftAddress: { host: advertiseHost, port: bound.eraftAddress.port } }),
    ...(bound.milvusAddress === null
      ? {}
      : { milvusAddress: { host: advertiseHost, port: bound.milvusAddress.port } }),
    processId: bound.processId,
    residentMemoryBytes: () => processMemory().rss,
    cpuMicroseconds: () => process.cpuUsage(),
    processMetrics: bound.processMetrics,
    alertWebhook: values['alert-webhook'],
    alertThresholds: values['alert-thresholds'] ?? new Map(),
    join: values.join ?? [],
    members,
    formerPeerWaitMs: formerPeerWaitMs(values),
    ...(members.length === 0 || values['peer-port'] === 0
      ? {}
      : { defaultNodeId: nodeIdOfAddress({ host: advertiseHost, port: values['peer-port'] }) }),
    roles: values.roles,
    ...clusterOptionsFrom(values),
    dataGroups: values.groups,
    password: bound.password,
    allowsNoPassword: values['allow-no-password'],
    heartbeatMs: values.heartbeat,
    electionTimeoutMs: values['election-timeout'],
    maxValueBytes: values['max-value-size'],
    v1MaxValueBytes: values['legacy-max-value-size'],
    holdClusterVersion: values['hold-cluster-version'],
    maxMemoryBytes:
      values['max-memory'] ?? Math.min(DEFAULT_MAX_MEMORY_BYTES, nodeMemory.measure().limitBytes / 4),
    memory: nodeMemory,
    minFreeBytes: values['min-free-space'],
    resumeIntervalMs: values['resume-interval'],
    resumeAttemptsMax: values['resume-max-attempts'],
    scrubIntervalMs: values['scrub-interval'],
    scrubBytesPerSecond: values['scrub-rate'],
    maxConnections: values['max-connections'],
    notifyKeyspaceEvents: values['notify-keyspace-events'] ?? '',
    redisMode: values['redis-mode'],
    sentinelName: values['sentinel-name'],
    drainTimeoutMs: values['drain-timeout'],
    snapshots: {
      // A node without a volume loses its data directory at each deployment, and backups do not contain the snapshots.
      store: values['snapshot-store'] ?? (values['restore-if-empty'] ? values['backup-to'] : null),
      isLeased:
        values['restore-if-empty'] &&
        (values['snapshot-store'] ?? values['backup-to']) === values['backup-to'],
      localStore: pathToFileURL(values['data-dir']).href,
      keepDroppedMs: values['snapshot-keep-dropped'],
      restoreTimeoutMs: values['restore-timeout'],
    },
    backup: backupOptionsFrom(values, bound.backupKey, bound.takeover ?? null),
  }
}

function backupOptionsFrom(
  values: OptionValues,
  key: BackupKey | null,
  takeover: Takeover | null,
): BackupOptions {
  const archiveMs = values['archive-interval'] ?? (takeover === null ? null : HANDOVER_ARCHIVE_MS)
  return {
    to: values['backup-to'],
    intervalMs: values['backup-interval'] ?? NO_SCHEDULE.intervalMs,
    isAdaptive: values['backup-interval'] === null,
    keepMs: values['backup-keep'],
    verifies: values['backup-verify'],
    omitsIndexes: values['backup-skip-indexes'],
    key,
    allowsUnencrypted: values['allow-unencrypted-backups'],
    ...(takeover !== null && { takeover }),
    ...(archiveMs !== null && { archive: { intervalMs: archiveMs } }),
  }
}

function clusterOptionsFrom(values: OptionValues): Partial<NodeOptions> {
  return {
    zone: values.zone,
    announcedRedis: values['announce-redis'] ?? new Map(),
    isGatewayOnly: values['gateway-only'],
    balance: {
      mode: values.balancing,
      deadNodeMs: values['dead-node-timeout'],
      intervalMs: values['balance-interval'],
      rebuildsMax: values['max-rebuilds'],
    },
    retryPolicy: {
      requestTimeoutMs: values['request-timeout'],
      attemptTimeoutMs: values['retry-timeout'],
      backoffMsMax: values['retry-max-backoff'],
    },
    maxReadTimeMs: values['max-read-time'],
    snapshotThresholdBytes: values['raft-snapshot-threshold'],
    logHistoryBytesMax: values['max-log-history'],
    copyRate: values['copy-rate'],
  }
}

function formerPeerWaitMs(values: OptionValues): number {
  // Do not wait: no peer knows a port that the operating system has just picked.
  if (values['peer-port'] === 0) return 0
  return REDIAL_WAIT_MS + (isLoopback(values.host) ? 0 : SYN_RETRANSMISSION_MS)
}

/** The object store endpoints that the operator has configured. */
export function storeEndpointsFrom(values: OptionValues): readonly string[] {
  const configured = [values['backup-to'], values['snapshot-store']].map((url) => {
    const place = url === null ? null : parseObjectUrl(url)
    return place === null || place.kind === 'directory' ? null : place.endpoint
  })
  return [...configured, values['backup-endpoint']].filter((endpoint) => endpoint !== null)
}

/** The address at which a local process reaches a listener that is bound to `host`. */
export function localHost(host: string): string {
  if (host === '0.0.0.0') return '127.0.0.1'
  return host === '::' ? '::1' : host
}

export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::'
}
