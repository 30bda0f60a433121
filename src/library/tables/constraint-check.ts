/**
 * `db.tables.get()` takes the options of `create()`, but changes no table. If the table lacked a `unique` or `references` of those
 * options, the application would rely on a rule that no node enforces. The node therefore compares them with the table at the
 * handle's first call (api/operations/schema/declared-constraints.ts), and at each further one until it has confirmed them.
 *
 * No call waits before it is sent, because that would change the order of the calls. A write carries the constraints instead, and
 * the node refuses it before it has any effect. A read runs beside the check, and withholds its result until that has passed.
 *
 * A migration step describes a table as it was at the time, and may be about to add the constraint, so its calls are not checked.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import type { DeclaredConstraints } from '../../api/operations/schema/declared-constraints.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { partsOf } from '../../api/write-arguments.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import type { HandleOptions } from '../field-rules.ts'
import { currentStep } from '../migrations/running-step.ts'
import type { Transport } from '../transport.ts'
import { toPlainData } from './row-inputs.ts'
import { toPlainConstraints } from './unique-options.ts'

type Caller = Pick<Transport, 'call'>

const CHECKS_MAX = 1_024

export function declaredConstraintsOf(options: HandleOptions | undefined): DeclaredConstraints | undefined {
  const { unique = [], references = [] } = options ?? {}
  if (unique.length === 0 && references.length === 0) return undefined
  return toPlainData({ unique: toPlainConstraints(unique), references }, 'unique and references')
}

/** The checks of one `Database`. Equal handles share one, so that an application may call `get()` for each request. */
export class ConstraintChecks {
  readonly #transport: Caller
  readonly #checks = new Map<string, ConstraintCheck>()

  constructor(transport: Caller) {
    this.#transport = transport
  }

  /** Undefined if the options declare no constraint. */
  of(name: string, options: HandleOptions | undefined): ConstraintCheck | undefined {
    const declared = declaredConstraintsOf(options)
    if (declared === undefined) return undefined
    const key = toWideJson([name, declared])
    const check = this.#checks.get(key) ?? new ConstraintCheck(this.#transport, name, declared)
    if (this.#checks.size >= CHECKS_MAX) this.#checks.clear()
    this.#checks.set(key, check)
    return check
  }
}

export class ConstraintCheck {
  readonly #transport: Caller
  readonly #name: string
  readonly #declared: DeclaredConstraints
  /** `denied`: the user may not describe the table, so only its writes are checked. */
  #state: 'unconfirmed' | 'confirmed' | 'denied' = 'unconfirmed'
  #request: Promise<void> | null = null

  constructor(transport: Caller, name: string, declared: DeclaredConstraints) {
    this.#transport = transport
    this.#name = name
    this.#declared = declared
  }

  /** Returns the change to send. */
  guardWrite(change: RowChange): RowChange {
    if (this.#state === 'confirmed' || currentStep() !== undefined) return change
    // The request only lets later writes omit the constraints. If it fails, this write reports the cause itself.
    if (this.#state === 'unconfirmed') void Promise.allSettled([this.#confirm()])
    const { method, table, rows, required, options } = partsOf(change)
    return [method, table, rows, required, options, this.#declared] as RowChange
  }

  /** Takes the result of a read that has just begun, or a promise of it, and withholds it until the check has passed. */
  guardRead(result: unknown): unknown {
    if (this.#state !== 'unconfirmed' || currentStep() !== undefined) return result
    return Promise.all([result, this.#confirm()]).then(() => result)
  }

  /** Returns a transport that passes each call through `guardRead`. */
  guardReads(reader: Caller): Caller {
    if (this.#state !== 'unconfirmed') return reader
    const send = reader.call.bind(reader) as (...request: unknown[]) => Promise<unknown>
    return { call: ((...request: unknown[]) => this.guardRead(send(...request))) as Caller['call'] }
  }

  #confirm(): Promise<void> {
    this.#request ??= this.#ask().finally(() => (this.#request = null))
    return this.#request
  }

  async #ask(): Promise<void> {
    try {
      await this.#transport.call('fieldHistory', this.#name, this.#declared)
      this.#state = 'confirmed'
    } catch (error) {
      if (!(error instanceof HoldfastError && error.code === 'permissionDenied')) throw error
      this.#state = 'denied'
    }
  }
}
