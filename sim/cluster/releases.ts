/**
 * Programs of other releases, for want of real ones: the product's machines under another number. A version is numbered
 * by the virtual millisecond in which it comes out, so a program knows all up to that of its own release.
 *
 * Every later version does what the product's newest does. What is checked is that no program ever looks at a state whose version it
 * does not know: a real one would misread it.
 */
import assert from 'node:assert/strict'
import type { Context, Machine } from '../../src/base/machine.ts'
import type { KvCommand } from '../../src/kv/command.ts'
import { makeMachines } from '../../src/server/machines.ts'

/** Knows every version that will ever come out. */
export const NEWEST_RELEASE = Number.MAX_SAFE_INTEGER

/** `onUnknown`: a command was given a state of that version. */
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
        const required = machine.minimumVersion?.(command) ?? 1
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
