/**
 * Lets the leader reuse the writes that it computed while running a script, instead of executing them again when it applies
 * the entry.
 */
import type { Context, Done, MachineView } from '../../base/machine.ts'
import type { KvCommand } from '../command.ts'
import { VERSION_COUNTER_KEY } from '../record-keys.ts'
import type { Reply } from '../reply.ts'

/**
 * Returns the precomputed outcome, or null if the command must be executed. Every change of a key advances the version
 * counter, so comparing the counter ensures that the outcome is used only on the state that the script ran on, and not, for
 * example, in the applier's look-ahead.
 */
export function reusedOutcome(view: MachineView, command: KvCommand, context: Context): Done<Reply> | null {
  if (command.kind !== 'transaction' || command.script?.outcome === undefined) return null
  const { counter, writes, clearsData, events } = command.script.outcome
  if (view.get(VERSION_COUNTER_KEY) !== counter) return null
  const { reply } = command.script
  return { kind: 'done', reply, writes, clearsData, events: context.wantsEvents === true ? events : [] }
}
