/** The first commands of a group that continues from one survivor, in a running cluster or in a forced new one. */
import type { HasClockOffset } from '../../../base/clock-offset.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Machine } from '../../../base/machine.ts'
import { encodePayload } from '../../../replica/log/entry-payload.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import type { ControlCommand } from '../../../state/machines/control-machine.ts'

export type ForcedCommand = ControlCommand | KvCommand

/**
 * The payloads of the entries that carry `commands`, followed by `padding` entries without effect. The cluster must be at
 * `FEATURE_VERSIONS.quorumRecovery` or later.
 */
export function forcedPayloads(
  machine: Pick<Machine<ForcedCommand, unknown>, 'encode'>,
  commands: readonly ForcedCommand[],
  time: { readonly timeMs: number } & HasClockOffset,
  padding: number = 0,
): readonly Uint8Array[] {
  // An idle group may still be at an older version than the cluster.
  const version = encodePayload(machine, {
    kind: 'version',
    machineVersion: FEATURE_VERSIONS.quorumRecovery,
    ...time,
  })
  const payload = encodePayload(machine, { kind: 'commands', commands, seed: 0, marks: [], ...time })
  return [version, payload, ...Array.from({ length: padding }, () => version)]
}
