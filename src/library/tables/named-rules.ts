/**
 * A write can name its table by a string, as in `tx.table('orders')`, and would then bypass the `validate`, `onUpdate` and
 * generated defaults of the table's handle. A `Database` therefore remembers the latest such rules of each table, and applies
 * them to writes by name.
 *
 * A migration step describes a table as it was at the time, so it neither declares rules nor gets those of the application.
 */

import { currentStep } from '../migrations/running-step.ts'
import { type Declaration, UNTYPED } from './declaration.ts'

export class NamedRules {
  readonly #byName = new Map<string, Declaration>()

  /** Records the rules of a handle. A handle without rules, such as one for a report, leaves the earlier ones in force. */
  declare(name: string, { rules }: Declaration): void {
    if (rules !== null && currentStep() === undefined) this.#byName.set(name, { ...UNTYPED, rules })
  }

  /** Called when a table has been dropped or replaced, so that its rules do not apply to the next table of that name. */
  forget(name: string): void {
    if (currentStep() === undefined) this.#byName.delete(name)
  }

  /** Gives the name `to` the rules of `from`, after a table was renamed or has received an alias. */
  copy(from: string, to: string): void {
    this.forget(to)
    this.declare(to, this.#byName.get(from) ?? UNTYPED)
  }

  /** The declaration that a write through a handle follows. `own` is that of the handle. */
  forWrite(name: string, own: Declaration): Declaration {
    const named = own === UNTYPED ? this.#byName.get(name) : undefined
    return named === undefined || currentStep() !== undefined ? own : named
  }
}
