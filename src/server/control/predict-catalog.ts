/**
 * Predicts the catalog as it will be once this replica's control group log is committed. It is only a hint.
 *
 * After a start, only the engine's state is known to be committed. Committing later entries requires a leader, and electing
 * one requires the peer addresses in the catalog. A member's join precedes the membership entry that adds it, so the
 * predicted catalog lists every voter.
 */
import type { ByteString } from '../../base/bytes.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { type Entry, EntryKind } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import type { GroupHost } from '../../replica/host/group-host.ts'
import { decodePayload } from '../../replica/log/entry-payload.ts'
import type { AppliedRecord } from '../../replica/state/engine-records.ts'
import { type Catalog, decodeCatalog } from '../../state/cluster/catalog.ts'
import { CATALOG_KEY } from '../../state/cluster/cluster-machine.ts'
import {
  type ControlCommand,
  type ControlReply,
  createsShardedTable,
  isClusterCommand,
} from '../../state/machines/control-machine.ts'
import type { RecoveredGroup } from '../../storage/log/shared-log.ts'

/** `stored`: the catalog of the state that `applied` describes. */
export function predictCatalog(
  machine: Machine<ControlCommand, ControlReply>,
  stored: ByteString | null,
  applied: AppliedRecord,
  entries: readonly Entry[],
): Catalog | null {
  const { position, timeMs, scope } = applied
  let { machineVersion } = applied
  let encoded = stored
  // If the engine is behind the compacted log, a version entry may be missing here, and must not make a join look refused.
  const hasGap = (entries[0]?.index ?? 0) > position.index + 1
  // The other commands of the control group are skipped, except for the buckets that a sharded table assigns.
  const view = {
    get: (key: ByteString) => (key === CATALOG_KEY ? encoded : undefined),
    range: () => undefined,
  }
  for (const entry of entries) {
    if (entry.index <= position.index || entry.kind !== EntryKind.command) continue
    const payload = decodePayload(machine, entry.payload)
    if (payload.kind === 'version') machineVersion = Math.max(machineVersion, payload.machineVersion)
    // This release cannot decode the later entries.
    if (machineVersion > machine.version) break
    if (payload.kind !== 'commands') continue
    for (const command of payload.commands) {
      const change: ControlCommand = createsShardedTable(command) ? { kind: 'assignBuckets' } : command
      if (!isClusterCommand(change)) continue
      if (hasGap && change.kind === 'join')
        machineVersion = Math.max(machineVersion, change.node.versions?.min ?? 1)
      const outcome = machine.execute(view, change, { timeMs, seed: payload.seed, machineVersion, scope })
      const written =
        outcome.kind === 'done' ? outcome.writes.find(({ key }) => key === CATALOG_KEY) : undefined
      encoded = written?.value ?? encoded
    }
  }
  return encoded === null ? null : decodeCatalog(encoded)
}

/** Predicts the catalog of a node that has just read its WAL. Returns null if it knows no cluster. */
export async function predictFrom(
  host: GroupHost,
  machine: Machine<ControlCommand, ControlReply>,
  recovered: readonly RecoveredGroup[],
): Promise<Catalog | null> {
  const control = host.groups.get(CONTROL_GROUP)
  if (control === undefined) return null
  const entries = recovered.find((found) => found.group === CONTROL_GROUP)?.entries ?? []
  const { values } = await control.store.fetch([CATALOG_KEY], [])
  // Entries applied since startup may be in memory only.
  const stored = control.store.get(CATALOG_KEY) ?? values.get(CATALOG_KEY) ?? null
  return predictCatalog(machine, stored, control.store.applied, entries)
}
