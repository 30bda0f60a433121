/**
 * The generated and validated fields of a typed handle: `onUpdate`, `validate` and the functions in `defaults`. The node receives
 * only the resulting values, so a retry of a request sends the same ones.
 *
 * Failure model: an invalid value throws before any row of the call is sent.
 */

import { isDeepStrictEqual } from 'node:util'
import type { CollectionOptions, Row } from '../api/api.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import type { SchemaField } from '../api/field-types.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { isIncrement } from '../api/increment.ts'
import type { RuleOptions, Validator } from '../api/rule-types.ts'
import { showValue } from '../collections/values/bad-value.ts'
import { setMember } from '../collections/values/stored-values.ts'
import { toPlainData } from './tables/row-inputs.ts'

export type HandleOptions = CollectionOptions & RuleOptions & { readonly schema?: unknown }

type Write = 'Insert' | 'Upsert' | 'Update'
type Generators = ReadonlyMap<string, () => unknown>
type Issue = {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[]
}
type Verdict = { readonly value?: unknown; readonly issues?: readonly Issue[] }
type Check = (value: unknown) => Verdict | Promise<Verdict>

export function hasRules(options: HandleOptions | undefined): boolean {
  return (
    isPlainObject(options) &&
    ('onUpdate' in options || 'validate' in options || Object.values(options.defaults ?? {}).some(isFunction))
  )
}

export class FieldRules {
  /** The options without the rules, as the node accepts them. */
  readonly storedOptions: HandleOptions
  readonly #generators: Readonly<Record<Write, Generators>>
  readonly #checks: ReadonlyMap<string, Check>
  readonly #optional: ReadonlySet<string>

  /** `names` also has the fields that `id`, `dimension` and `analyzer` declare. */
  constructor(options: HandleOptions, fields: readonly SchemaField[], names: readonly string[]) {
    const { onUpdate = {}, validate = {}, ...others } = options
    const { defaults = {}, ...withoutDefaults } = others
    const given = entriesOf('defaults', defaults, names)
    const constants = Object.fromEntries(given.filter(([, value]) => !isFunction(value)))
    const initial = given.filter((entry): entry is [string, () => unknown] => isFunction(entry[1]))
    const updated = entriesOf('onUpdate', onUpdate, names)
    for (const [name, generate] of updated) {
      if (!isFunction(generate)) throw invalidArgument(`onUpdate.${name} must be a function`)
      if (name === 'id' || name === options.shardBy)
        throw invalidArgument(`onUpdate cannot change '${name}', which is part of the row's key`)
    }
    if (options.id === 'auto' && 'id' in defaults)
      throw invalidArgument("id: 'auto' cannot be combined with a default for id")
    this.#generators = {
      Insert: new Map([...initial, ...updated.filter(([name]) => !Object.hasOwn(defaults, name))]),
      Upsert: new Map([...initial.filter(([name]) => name !== 'id'), ...updated]),
      Update: new Map(updated),
    }
    this.#checks = new Map(
      entriesOf('validate', validate, names).map(([name, rule]) => {
        const type = fields.find((field) => field.name === name)?.declared
        return [name, Array.isArray(rule) ? listCheck(name, rule, type) : validatorCheck(name, rule)]
      }),
    )
    this.#optional = new Set(fields.filter(({ isOptional }) => isOptional).map(({ name }) => name))
    // A rebuild is identified by its options, so a new rule must leave them unchanged, including the order of their keys.
    this.storedOptions =
      initial.length > 0 && initial.length === given.length
        ? withoutDefaults
        : { ...others, ...(given.length > 0 && { defaults: this.#validate(constants, 'defaults') }) }
  }

  /**
   * Returns a copy of a row or of an update's changes, with the generated values and the validators' outputs. `what` names it in an
   * error. No value is generated for a field that `kept` has.
   */
  apply(write: Write, given: unknown, what: string, kept?: Row): Row {
    const isConverted = isPlainObject(given) && isFunction(given['toJSON'])
    const source = isConverted ? toPlainData(given, what) : given
    if (!isPlainObject(source)) throw invalidArgument(`${what} is not an object`)
    const row = { ...source }
    for (const [name, generate] of this.#generators[write])
      if (this.#lacks(ownValue(row, name) === undefined ? (kept ?? row) : row, name))
        setMember(row, name, generate())
    return this.#validate(row, what)
  }

  /**
   * Like `apply`, for the result of a migration's function, which often spreads the `stored` row. It refuses a stored value that its
   * validator changes on every pass, as a hash or a change of unit does.
   */
  applyToStored(write: 'Insert' | 'Update', result: Row, what: string, stored: Row): Row {
    const row = this.apply(write, result, what, write === 'Insert' ? stored : undefined)
    for (const [name, check] of this.#checks) {
      const [input, output] = [ownValue(result, name) ?? null, ownValue(row, name) ?? null]
      if (input === null || output === null) continue
      if (isDeepStrictEqual(input, output) || !isDeepStrictEqual(input, stored[name])) continue
      const again = check(output) as Verdict
      if (!again.issues && !isDeepStrictEqual(again.value, output))
        throw fieldError(
          name,
          `of ${what} has its stored value, which its validator would convert again; omit the field from the result, or migrate without that validator`,
        )
    }
    return row
  }

  /** As with a constant default, null is a value only in an optional field. */
  #lacks(row: Row, name: string): boolean {
    const value = ownValue(row, name)
    return value === undefined || (value === null && !this.#optional.has(name))
  }

  /** Replaces the values of `row` with the validators' outputs. */
  #validate(row: Row, what: string): Row {
    for (const [name, check] of this.#checks) {
      const value = ownValue(row, name)
      if (value === undefined || value === null) continue
      if (isIncrement(value))
        throw fieldError(
          name,
          'has a validator, which cannot check the result of increment(); read and set the value in a transaction',
        )
      const verdict = check(value)
      if ('then' in verdict) {
        // A rejection of the abandoned promise would end the process.
        void Promise.allSettled([verdict])
        throw fieldError(name, 'needs a synchronous validator, but its validator returned a promise')
      }
      const { issues } = verdict
      if (issues) throw fieldError(name, `of ${what} is invalid${describeIssue(issues[0])}`, issues)
      row[name] = verdict.value ?? null
    }
    return row
  }
}

function entriesOf<Value>(
  option: string,
  given: Readonly<Record<string, Value>>,
  names: readonly string[],
): [string, Value][] {
  if (!isPlainObject(given) || '~standard' in given)
    throw invalidArgument(`${option} must be an object whose keys are fields of schema`)
  const unknown = Object.keys(given).find((name) => !names.includes(name))
  if (unknown !== undefined)
    throw invalidArgument(`${option} has '${unknown}', which is not a field of schema`)
  return Object.entries(given)
}

function listCheck(name: string, list: readonly unknown[], type = ''): Check {
  if (!type.startsWith('string') || list.length === 0 || list.some((item) => typeof item !== 'string'))
    throw invalidArgument(
      `the list in validate.${name} must have one or more strings, and belong to a string or string[] field of schema`,
    )
  const allowed = new Set(list)
  return (value) => {
    for (const item of Array.isArray(value) ? value : [value])
      if (!allowed.has(item))
        return {
          issues: [{ message: `expected one of ${list.map(showValue).join(', ')}, not ${showValue(item)}` }],
        }
    return { value }
  }
}

function validatorCheck(name: string, rule: unknown): Check {
  const standard = (rule as Partial<Validator> | undefined)?.['~standard']
  if (typeof standard?.validate !== 'function')
    throw invalidArgument(`validate.${name} must be a list of strings or a Standard Schema validator`)
  return (value) => standard.validate(value) as ReturnType<Check>
}

function describeIssue(issue: Issue | undefined): string {
  if (issue === undefined) return ''
  const path = Array.from(issue.path ?? [], (part) => String(typeof part === 'object' ? part.key : part))
  return `${path.length === 0 ? '' : ` at ${path.join('.')}`}: ${issue.message}`
}

function fieldError(name: string, problem: string, issues?: readonly Issue[]): HoldfastError {
  return new HoldfastError(
    { code: 'parameterInvalid', message: `field '${name}' ${problem}`, fields: [name] },
    issues && { cause: issues },
  )
}

function ownValue(row: Row, name: string): unknown {
  return Object.hasOwn(row, name) ? row[name] : undefined
}

function isFunction(value: unknown): boolean {
  return typeof value === 'function'
}
