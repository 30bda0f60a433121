/** Detects a node that has users but lets clients connect without logging in, so that the users' permissions protect nothing. */

import { CONTROL_GROUP } from '../../../base/ids.ts'
import { EntryKind } from '../../../base/log-entry.ts'
import type { Machine } from '../../../base/machine.ts'
import type { GroupHost } from '../../../replica/host/group-host.ts'
import { decodePayload } from '../../../replica/log/entry-payload.ts'
import type { Access } from '../../../state/auth/access.ts'
import { ACCESS_KEY, decodeAccess } from '../../../state/auth/access-machine.ts'
import type { ControlCommand, ControlReply } from '../../../state/machines/control-machine.ts'
import type { RecoveredGroup } from '../../../storage/log/shared-log.ts'
import type { Metric } from '../../common/metrics-text.ts'

export function isPasswordMissing(access: Access, options: { readonly hasClientPorts?: boolean }): boolean {
  return options.hasClientPorts !== false && access.anonymous !== null && access.state.users.length > 0
}

/**
 * Whether a node that has just read its WAL has users. It includes the entries that are not applied yet, because the node serves
 * before it applies them.
 */
export async function hasStoredUsers(
  host: GroupHost,
  machine: Machine<ControlCommand, ControlReply>,
  recovered: readonly RecoveredGroup[],
): Promise<boolean> {
  const store = host.groups.get(CONTROL_GROUP)?.store
  if (store === undefined) return false
  const { values } = await store.fetch([ACCESS_KEY], [])
  const record = store.get(ACCESS_KEY) ?? values.get(ACCESS_KEY) ?? null
  const names = new Set(record === null ? [] : decodeAccess(record).users.map(({ name }) => name))
  for (const entry of recovered.find(({ group }) => group === CONTROL_GROUP)?.entries ?? []) {
    if (entry.index <= store.applied.position.index || entry.kind !== EntryKind.command) continue
    const payload = decodePayload(machine, entry.payload)
    // This release cannot decode the later entries.
    if (payload.kind === 'version' && payload.machineVersion > machine.version) break
    const commands = payload.kind === 'commands' ? payload.commands : []
    for (const edit of commands.flatMap((command) =>
      command.kind === 'changeAccess' ? command.edits : [],
    )) {
      if (edit.kind === 'putUser') names.add(edit.user.name)
      if (edit.kind === 'deleteUser') names.delete(edit.name)
    }
  }
  return names.size > 0
}

export function missingPasswordMetric(isMissing: boolean): Metric {
  return {
    name: 'holdfast_password_missing',
    kind: 'gauge',
    help: '1 if the node has users but no password, so that clients without credentials are administrators',
    samples: [{ labels: {}, value: Number(isMissing) }],
  }
}
