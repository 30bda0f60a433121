/**
 * The node does not store a table's `validate`, `onUpdate` and generated defaults. A write would bypass them if it named the table
 * by a string, as in `tx.table('orders')`, or used a handle that omits them. A `Database` therefore remembers the rules of each
 * table, and applies them to those writes too.
 *
 * A migration step describes a table as it was at the time, so it neither declares rules nor gets those of the application.
 */

import { FieldRules } from '../field-rules.ts'
import { currentStep } from '../migrations/running-step.ts'
import type { Declaration } from './declaration.ts'

/** The rules of a table, and the fields of the handles that have declared them. */
type Named = Pick<Declaration, 'fields' | 'names'> & {
  readonly rules: FieldRules
  /** Caches the results of `forWrite`. */
  readonly followed: WeakMap<Declaration, Declaration>
}

export class NamedRules {
  readonly #byName = new Map<string, Named>()

  /**
   * Records the rules of a handle. With `isComplete`, as in `create()`, they replace the earlier ones. Otherwise the earlier rules
   * that the handle omits stay in force. A handle without rules, such as one for a report, changes nothing.
   */
  declare(name: string, { fields, names, rules }: Declaration, isComplete: boolean): void {
    if (rules === null || currentStep() !== undefined) return
    const own: Named = { fields, names, rules, followed: new WeakMap() }
    const earlier = isComplete ? undefined : this.#byName.get(name)
    this.#byName.set(name, earlier?.rules.addsTo(rules) === true ? combine(earlier, own) : own)
  }

  /** Called when a table has been dropped or replaced, so that its rules do not apply to the next table of that name. */
  forget(name: string): void {
    if (currentStep() === undefined) this.#byName.delete(name)
  }

  /** Gives the name `to` the rules of `from`, after a table was renamed or has received an alias. */
  copy(from: string, to: string): void {
    const named = this.#byName.get(from)
    this.forget(to)
    if (named !== undefined && currentStep() === undefined) this.#byName.set(to, named)
  }

  /** The declaration that a write through a handle follows. `own` is that of the handle, and its rules take precedence. */
  forWrite(name: string, own: Declaration): Declaration {
    const named = this.#byName.get(name)
    if (named === undefined || named.rules === own.rules || currentStep() !== undefined) return own
    const known = named.followed.get(own)
    if (known !== undefined) return known
    const followed = withRules(own, named.rules)
    named.followed.set(own, followed)
    return followed
  }
}

function combine(earlier: Named, later: Named): Named {
  const fields = [...earlier.fields.filter(({ name }) => !later.names.includes(name)), ...later.fields]
  const names = [...new Set([...earlier.names, ...later.names])]
  return { ...later, fields, names, rules: new FieldRules({}, fields, names, [earlier.rules, later.rules]) }
}

/** A handle with a schema writes only its own fields, so it gets only their rules. */
function withRules(own: Declaration, named: FieldRules): Declaration {
  const { fields, strictFields, rules } = own
  if (strictFields === null) return { ...own, rules: named }
  if (!named.addsTo(rules, strictFields)) return own
  return {
    ...own,
    rules: new FieldRules({}, fields, strictFields, rules === null ? [named] : [named, rules]),
  }
}
