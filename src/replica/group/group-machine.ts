/** A state machine and the hooks that a group needs to host it. */
import type { Machine } from '../../base/machine.ts'
import type { Preparer } from '../apply/preparation.ts'

// oxlint-disable-next-line typescript/no-explicit-any -- one host runs machines of different command types; see group-host.ts
export type GroupMachine<Command = any, Reply = any> = {
  readonly machine: Machine<Command, Reply>
  /** A command that only advances logical time, or null if the state machine has none. */
  readonly advanceTime: Command | null
  /** Whether the command may add data. Such commands are rejected while disk space is low. */
  readonly makesStateGrow: (command: Command) => boolean
  /** Rewrites commands on the leader before they are logged. If it is absent, commands are logged unchanged. */
  readonly preparer?: Preparer<Command>
}
