/** Run-time argument checks for JavaScript callers, who get no compiler error for a misspelled option. */
import { HoldfastError } from './holdfast-error.ts'
import type { RuleOptions } from './rule-types.ts'
import type { TypedOptions } from './schema-types.ts'

export function invalidArgument(message: string): HoldfastError {
  return new HoldfastError({ code: 'parameterInvalid', message })
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

/** A handle removes `signal` before the node checks the options. */
type Unlisted<Options, Name> = string extends keyof Options ? never : Exclude<keyof Options, Name | 'signal'>

/** A call does not compile if `known` is a list of literals that omits an option of the type `Options`. */
export function checkOptions<Options, Name extends string>(
  what: string,
  options: Options,
  known: readonly Name[] & NoInfer<Record<Unlisted<Options, Name>, 'is missing from the list'>>,
): void {
  if (!isPlainObject(options))
    throw invalidArgument(`${what} takes an object with the options ${known.join(', ')}`)
  const problem = unknownOptionIn(what, options, known)
  if (problem !== null) throw invalidArgument(problem)
}

/** Describes the first unknown option. Null if there is none. */
export function unknownOptionIn(what: string, options: object, known: readonly string[]): string | null {
  const unknown = Object.keys(options).find((name) => !known.includes(name))
  if (unknown === undefined) return null
  return `${what} has no option '${unknown}'; ${known.length === 0 ? 'it takes none' : `its options are ${known.join(', ')}`}`
}

/** The options of `tables.create()` that the node receives. */
export const CREATE_OPTIONS: Readonly<Record<Exclude<keyof TypedOptions, keyof RuleOptions>, true>> = {
  dimension: true,
  metric: true,
  id: true,
  analyzer: true,
  schema: true,
  indexes: true,
  unique: true,
  defaults: true,
  expiryField: true,
  vectorIndex: true,
  onDisk: true,
  optionalVector: true,
  longStrings: true,
  hashTag: true,
  shardBy: true,
}

/** The calls on collections in one transaction. */
export const STATEMENTS_MAX = 16_384

/** The operations that a batch of reads can have, and their number. */
export const BATCHED_OPERATIONS: readonly string[] = ['get', 'query', 'count', 'search', 'preview']
export const BATCHED_READS_MAX = 32
