/** The procedure module as the server sees it. Only the views' thread loads its code, and the node's thread knows what it declares. */

import type { ProcedureHost } from '../../env/procedures.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import type { Draft } from '../../state/tables/executor/draft.ts'
import type { BatchOutcome, CallAnswer, CallBatch } from '../../state/tables/executor/procedure-calls.ts'

/** The library's part of a round of calls. `host` must drive the task of that round. */
export type ProcedureRunner = {
  readonly host: Pick<ProcedureHost, 'drive'>
  run(batch: CallBatch, drafts: readonly Draft[], round: CallingRound): Task<BatchOutcome>
}

/** What the calls use of their round. The two figures count from its start. */
export type CallingRound = {
  tableOf(draft: Draft): Table
  elapsedMs(): number
  rowsExamined(): number
}

/** The commit queue must know the tables and queues of a call before it runs, so a procedure declares them. */
export type ProcedureInfo = {
  readonly name: string
  /** `constraints` are the rules that the options of a table declare, which only the library's operations understand. */
  readonly tables: readonly { readonly name: string; readonly constraints: unknown }[]
  readonly queues: readonly string[]
}

export type ModuleInfo = {
  /** A digest of the module's file and of the files that it imports. Null if it is not loaded. */
  readonly hash: string | null
  readonly procedures: readonly ProcedureInfo[]
  /** Why the module is not loaded. A start fails in that case, so only a restart of the views' thread can leave this set. */
  readonly problem: string | null
}

/** The cause with which the views are lost if a procedure has forced a restart of their thread. */
export class ProcedureFault extends Error {}

/** The runner of a node without a module. It gets calls only as the leader, from a gateway that has one. */
export const WITHOUT_MODULE: ProcedureRunner = {
  host: { drive: async (task) => finish(task) },
  // oxlint-disable-next-line require-yield -- it runs nothing
  *run({ calls }) {
    const answers = calls.map(({ name }) => missingOnLeader(name))
    return { answers, costs: calls.map(() => [0, 0]), commands: [], givenKeys: [], needs: { generated: [] } }
  },
}

export function missingOnLeader(procedure: string): CallAnswer {
  const message = `the node that leads the tables has no procedure '${procedure}', or declares more tables or queues for it`
  const hint = 'Give all nodes the same module; holdfast doctor compares them.'
  return { error: { name: 'HoldfastError', code: 'procedureNotFound', message, hint } }
}
