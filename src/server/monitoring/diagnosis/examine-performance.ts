/**
 * Checks of disk latency, inodes, peer round trips, commit progress, slot and replica moves, and debug logging. They use
 * each node's status and add no load.
 */
import type { NodeId } from '../../../base/ids.ts'
import { SPACE_LIMITS } from '../alerts/alert-rules.ts'
import type { NodeStatus } from '../node-status.ts'
import { allMigrations } from '../node-status.ts'
import type { Finding } from './finding.ts'

export type PerformanceLimits = { readonly diskLatencyMs: number; readonly roundTripMs: number }

/**
 * The default warning thresholds. Each is a third of the default election timeout; a write waits for one sync and one round
 * trip.
 */
export const PERFORMANCE_LIMITS: PerformanceLimits = { diskLatencyMs: 50, roundTripMs: 50 }

/** The minimum number of samples for a latency check. A median of fewer samples mostly measures the node's startup. */
const SAMPLES_MIN = 8
/** An idle host has shorter event loop delays than this. */
const BUSY_DELAY_MS_MIN = 20
const COMMIT_STALL_MS = 3_000
const MOVE_STALL_MS = 30_000

export function examinePerformance(
  statuses: readonly NodeStatus[],
  limits: PerformanceLimits,
): readonly Finding[] {
  return [
    ...stalledCommits(statuses),
    ...slowRoundTrips(statuses, limits),
    ...statuses.flatMap((status) => [
      ...stuckMoves(status),
      ...stuckReplicaMoves(status),
      ...slowDisk(status, limits),
      ...lowInodes(status),
      ...debugLogging(status),
    ]),
  ]
}

function slowDisk({ nodeId, storage }: NodeStatus, { diskLatencyMs }: PerformanceLimits): readonly Finding[] {
  const syncs = storage.syncLatency
  if (!syncs || syncs.samples < SAMPLES_MIN || syncs.medianMs <= diskLatencyMs) return []
  return [
    {
      severity: 'warning',
      about: `node ${nodeId}`,
      what: `slow disk: the median of the last ${syncs.samples} WAL syncs is ${syncs.medianMs.toFixed(1)} ms (limit ${diskLatencyMs} ms)`,
      action:
        'Every write waits for a sync. Put the data directory on a local SSD, and check for I/O contention and IOPS limits.',
    },
  ]
}

/** File systems that allocate inodes on demand report a total of 0. */
function lowInodes({ nodeId, storage, alerts }: NodeStatus): readonly Finding[] {
  const { freeInodes, totalInodes } = storage
  const isAlerted = alerts.some(({ name }) => name.startsWith('HoldfastInodes'))
  const cappedTotal = Math.min(totalInodes, SPACE_LIMITS.inodesCap)
  if (isAlerted || freeInodes >= cappedTotal * SPACE_LIMITS.low) return []
  return [
    {
      severity: freeInodes < cappedTotal * SPACE_LIMITS.critical ? 'critical' : 'warning',
      about: `node ${nodeId}`,
      what: `only ${freeInodes} of ${totalInodes} inodes are free on the data directory's file system`,
      action:
        'Find the directory with many small files (du --inodes) and remove them. The node will reject writes if inodes run out.',
    },
  ]
}

/**
 * A round trip includes the time that the ping and its reply wait for the event loops of both nodes. If those delays explain
 * a slow round trip, the finding names the delayed node once, instead of each of its links.
 */
function slowRoundTrips(
  statuses: readonly NodeStatus[],
  { roundTripMs }: PerformanceLimits,
): readonly Finding[] {
  const delayOf = (id: NodeId): number => statuses.find(({ nodeId }) => nodeId === id)?.eventLoopDelayMs ?? 0
  const delayed = new Set<NodeId>()
  const slowPeers: Finding[] = []
  for (const { nodeId, nodes } of statuses)
    for (const { id, roundTrip } of nodes) {
      if (!roundTrip || roundTrip.samples < SAMPLES_MIN || roundTrip.medianMs <= roundTripMs) continue
      const busy = [nodeId, id].filter((one) => delayOf(one) >= BUSY_DELAY_MS_MIN)
      const delayMs = busy.reduce((sum, one) => sum + delayOf(one), 0)
      if (roundTrip.medianMs - delayMs <= roundTripMs) for (const one of busy) delayed.add(one)
      else
        slowPeers.push({
          severity: 'warning',
          about: `node ${nodeId}`,
          what: `slow peer: the median round trip to ${id} is ${roundTrip.medianMs.toFixed(1)} ms (limit ${roundTripMs} ms)`,
          action:
            'Check the network and the CPU load of both nodes. If they are far apart, raise heartbeat and election-timeout.',
        })
    }
  const busyNodes = [...delayed].sort().map(
    (id): Finding => ({
      severity: 'warning',
      about: `node ${id}`,
      what: `short of CPU time: event loop delays of ${delayOf(id).toFixed(0)} ms (99th percentile) slow its round trips to peers`,
      action: 'Check the CPU load of its host, its CPU quota, and commands on large values (SLOWLOG GET).',
    }),
  )
  return [...slowPeers, ...busyNodes]
}

function debugLogging({ nodeId, logsDebug }: NodeStatus): readonly Finding[] {
  if (!logsDebug) return []
  const action =
    'It costs CPU time and disk space. holdfast log-level shows whether it expires; if not, set the log-level option to info and restart the node.'
  return [{ severity: 'warning', about: `node ${nodeId}`, what: 'debug logging is enabled', action }]
}

/** One finding per group. A follower that lags while its leader commits is not a stalled group. */
function stalledCommits(statuses: readonly NodeStatus[]): readonly Finding[] {
  const replicas = statuses.flatMap(({ groups }) => groups)
  return [...Map.groupBy(replicas, ({ gid }) => gid)].flatMap(([gid, reports]) => {
    const commit = Math.max(...reports.map((report) => report.commit))
    const newest = reports.filter((report) => report.commit === commit)
    const stalledMs = Math.max(...newest.map(({ local }) => local?.commitStalledMs ?? 0))
    if (stalledMs < COMMIT_STALL_MS || reports.every(({ leader }) => leader === null)) return []
    return {
      severity: 'critical',
      about: `group ${gid}`,
      what: `commits are stalled: entries after index ${commit} have waited ${Math.floor(stalledMs / 1_000)} s`,
      action:
        'A majority of the replicas must sync each entry. Check their disks and the network between them.',
    }
  })
}

function stuckMoves(status: NodeStatus): readonly Finding[] {
  return allMigrations(status).flatMap(({ number, bucket, first, last, from, to, progress }) =>
    progress === null || progress.stalledMs < MOVE_STALL_MS
      ? []
      : {
          severity: 'warning',
          about: `move ${number}`,
          what: `${bucket === undefined ? `slots ${first}-${last} have` : `bucket ${bucket} has`} made no progress from group ${from} to group ${to} for ${Math.floor(progress.stalledMs / 1_000)} s`,
          action: `Check that group ${to} has a leader and free disk space. The move resumes by itself; holdfast cluster cancel ${number} abandons it.`,
        },
  )
}

function stuckReplicaMoves({ nodeId, replicaMoves }: NodeStatus): readonly Finding[] {
  return replicaMoves
    .filter(({ stalledMs }) => stalledMs >= MOVE_STALL_MS)
    .map(({ group, to, stalledMs }) => ({
      severity: 'warning',
      about: `group ${group}`,
      what: `the new replica on ${to} has made no progress for ${Math.floor(stalledMs / 1_000)} s`,
      action: `Check the disk of ${to} and its connection to the leader, ${nodeId}. The move resumes by itself; holdfast cluster remove-node ${to} abandons it.`,
    }))
}
