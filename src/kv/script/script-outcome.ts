/** Spares the leader a second execution of the writes of a script that it has just run. */
import type { Context, Done, MachineView } from '../../base/machine.ts'
import type { KvCommand } from '../command.ts'
import { VERSION_COUNTER_KEY } from '../record-keys.ts'
import type { Reply } from '../reply.ts'

/**
 * Null if the command must be executed. Every change of a key advances the version counter, so the comparison keeps
 * the outcome from being used on any other state, as in the applier's look-ahead.
 */
export function reusedOutcome(view: MachineView, command: KvCommand, context: Context): Done<Reply> | null {
  if (command.kind !== 'transaction' || command.script?.outcome === undefined) return null
  const { counter, writes, clearsData, events } = command.script.outcome
  if (view.get(VERSION_COUNTER_KEY) !== counter) return null
  const { reply } = command.script
  return { kind: 'done', reply, writes, clearsData, events: context.wantsEvents === true ? events : [] }
}
