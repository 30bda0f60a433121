/** Counts the procedure calls that this node has served as their gateway. */

/** `error`: the procedure has thrown, or has violated a constraint. `stopped`: it has broken a limit. */
export type ProcedureOutcome = 'success' | 'error' | 'stopped'

type Counts = { readonly calls: Record<ProcedureOutcome, number>; workMs: number }

export class ProcedureCounts {
  readonly byName: Map<string, Counts> = new Map()

  add(name: string, outcome: ProcedureOutcome, workMs: number): void {
    const counts = this.byName.get(name) ?? { calls: { success: 0, error: 0, stopped: 0 }, workMs: 0 }
    counts.calls[outcome] += 1
    counts.workMs += workMs
    this.byName.set(name, counts)
  }
}
