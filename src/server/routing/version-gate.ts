/**
 * The gateway's check of commands against the cluster version. A command that passes is safe in every group: its leader
 * logs the version entry before the command (replica/write/proposer.ts).
 */

import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { CLUSTER_VERSION_MIN } from '../../base/format-versions.ts'
import type { Machine } from '../../base/machine.ts'

export type VersionGate<Command> = {
  readonly clusterVersion: () => number
  /** Null: the command may be sent. */
  readonly refusal: (command: Command) => StorageError | null
}

/** `isStartupCommand` selects the commands that may be sent below `CLUSTER_VERSION_MIN`. */
export function versionGate<Command>(
  machine: Pick<Machine<Command, unknown>, 'minimumVersion'>,
  clusterVersion: () => number,
  isStartupCommand: (command: Command) => boolean = () => false,
): VersionGate<Command> {
  const refusal = (command: Command): StorageError | null => {
    const active = clusterVersion()
    const required = Math.max(
      machine.minimumVersion?.(command) ?? 1,
      isStartupCommand(command) ? 1 : CLUSTER_VERSION_MIN,
    )
    if (required <= active) return null
    return storageError('clusterVersionTooLow', {
      message: `this command requires cluster version ${required}, but the cluster is at version ${active}; finish the upgrade first`,
    })
  }
  return { clusterVersion, refusal }
}
