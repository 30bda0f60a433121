/**
 * `rebuild.json` in the data directory: why a node discarded its data, and how it finds its cluster again
 * (docs/internals/formats/identity.md). It marks the data with the recorded directory ID as stale, and is kept after that
 * data is replaced.
 */
import { isCount, isString, listOf, objectWith, oneOf } from '../../../base/json/json-shape.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Address } from '../../../env/network.ts'
import { STALE_CAUSES, type StaleCause } from '../../../replica/host/log-conflicts.ts'
import { readAdvice } from '../../../storage/advice-file.ts'
import type { Identity } from '../../../storage/identity.ts'
import { ADDRESS_SHAPE } from './process-exchange.ts'

export type RebuildStatus = {
  readonly cause: StaleCause
  readonly reason: string
  /** Unix time. */
  readonly detectedMs: number
}

export const REBUILD_FILE = 'rebuild.json'
/** The directory that holds replaced data. */
export const DATA_EVIDENCE = 'evidence'

export type RebuildRecord = {
  readonly clusterId: string
  /** Identifies the stale data. */
  readonly directoryId: string
  readonly cause: StaleCause
  readonly reason: string
  /** Unix time. */
  readonly detectedMs: number
  /** The members to rejoin through. */
  readonly peers: readonly Address[]
}

const RECORD_SHAPE = objectWith({
  clusterId: isString,
  directoryId: isString,
  cause: oneOf(STALE_CAUSES),
  reason: isString,
  detectedMs: isCount,
  peers: listOf(ADDRESS_SHAPE),
})

/** Returns null if there is no record, or if it predates a restore or a forced new cluster. */
export async function readRebuildRecord(disk: Disk, { clusterId }: Identity): Promise<RebuildRecord | null> {
  const found = await readAdvice(disk, REBUILD_FILE)
  const record = RECORD_SHAPE(found) ? (found as RebuildRecord) : null
  return record?.clusterId === clusterId ? record : null
}

/** The identity under which the node rejoins: the same name and cluster, but a new directory without a replica ID. */
export function successorOf(identity: Identity, directoryId: string): Identity {
  return { ...identity, origin: 'joined', replicaId: null, directoryId, incarnation: 1 }
}
