/**
 * Simulates other releases by running the product's state machines under other version numbers. A version's
 * number is the virtual millisecond of its release, and a binary knows all versions up to its own.
 *
 * Every later version behaves like the product's newest. The check is that no binary ever reads a state whose
 * version it does not know, because a real one would misread it.
 */

import assert from 'node:assert/strict'
import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN } from '../../src/base/format-versions.ts'
import type { Context, Machine } from '../../src/base/machine.ts'
import { makeMachines } from '../../src/server/routing/machines.ts'
import type { KvCommand } from '../../src/state/keys/command.ts'

/** A release that knows every future version. */
export const NEWEST_RELEASE = Number.MAX_SAFE_INTEGER
/** The release from which a cluster rolls forward. Each release adds one cluster version. */
export const PREVIOUS_RELEASE: number = CLUSTER_VERSION_MAX - 1

/** Only a node that serves sends these commands, so they must never be applied below `CLUSTER_VERSION_MIN`. */
const CLIENT_KINDS: ReadonlySet<string> = new Set(['client', 'transaction', 'shard'])

/** `onUnknown` is called when a command runs on a state whose version the release does not know. */
export function machinesOfRelease(
  release: number,
  onUnknown: (version: number) => void,
): typeof makeMachines {
  const renumber = <Command, Reply>(machine: Machine<Command, Reply>): Machine<Command, Reply> => {
    const own = <Given extends Context>(context: Given): Given => {
      if (context.machineVersion > release) onUnknown(context.machineVersion)
      return { ...context, machineVersion: Math.min(context.machineVersion, machine.version) }
    }
    return {
      ...machine,
      version: release,
      execute: (view, command, context) => {
        const required = Math.max(
          machine.minimumVersion?.(command) ?? 1,
          CLIENT_KINDS.has((command as KvCommand).kind) ? CLUSTER_VERSION_MIN : 1,
        )
        assert(
          required <= context.machineVersion,
          `a command of version ${required} was applied at ${context.machineVersion}`,
        )
        const outcome = machine.execute(view, command, own(context))
        const repliesVersion = (command as KvCommand).kind === 'requireVersion' && outcome.kind === 'done'
        return repliesVersion ? { ...outcome, reply: context.machineVersion as Reply } : outcome
      },
      query: (view, command, context) => machine.query(view, command, own(context)),
    }
  }
  return (...limits) => {
    const { of, cluster, keys } = makeMachines(...limits)
    return {
      of: (group) => ({ ...of(group), machine: renumber(of(group).machine) }),
      cluster: { ...cluster, machine: renumber(cluster.machine) },
      keys: { ...keys, machine: renumber(keys.machine) },
    }
  }
}
