/** Run-time argument checks for JavaScript callers, who get no compiler error for a misspelled option. */
import { HoldfastError } from './holdfast-error.ts'

export function invalidArgument(message: string): HoldfastError {
  return new HoldfastError({ code: 'parameterInvalid', message })
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

export function checkOptions(what: string, options: unknown, known: readonly string[]): void {
  if (!isPlainObject(options))
    throw invalidArgument(`${what} takes an object with the options ${known.join(', ')}`)
  const unknown = Object.keys(options).find((name) => !known.includes(name))
  if (unknown !== undefined)
    throw invalidArgument(`${what} has no option '${unknown}'; its options are ${known.join(', ')}`)
}

/** The calls on collections in one transaction. */
export const STATEMENTS_MAX = 16_384
