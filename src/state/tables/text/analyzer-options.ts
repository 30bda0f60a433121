/** Validates the JSON values in `analyzer_params`. An unsupported option is rejected with an error that names it. */
import type { LibraryName } from './language-libraries.ts'

/** Offsets count UTF-16 code units. Tokens may overlap; a token that contains others follows them. */
export type Tokenizer = (
  text: string,
  emit: (token: string, start: number, end: number, position: number) => void,
) => void

/** The analyzer that is being built. Each component adds the libraries that it will call. */
export type Build = { readonly revision: number; readonly libraries: Set<LibraryName> }

export class AnalyzerError extends Error {
  override readonly name = 'AnalyzerError'
}

export type Options = Readonly<Record<string, unknown>>

/** Tokenizers and filters are written as a name, or as an object with a `type`. */
export function componentOf(what: string, value: unknown): Options & { readonly type: string } {
  if (typeof value === 'string') return { type: value }
  if (isOptions(value) && typeof value['type'] === 'string') return { ...value, type: value['type'] }
  throw new AnalyzerError(`a ${what} must be a name, or an object with a type`)
}

export function isOptions(value: unknown): value is Options {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export function allowOptions(what: string, options: Options, allowed: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !allowed.includes(name))
  if (unknown !== undefined) throw new AnalyzerError(`the option '${unknown}' of ${what} is not supported`)
}

export function lookUp<Value>(what: string, table: ReadonlyMap<string, Value>, name: unknown): Value {
  const value = typeof name === 'string' ? table.get(name) : undefined
  if (value !== undefined) return value
  const shown = typeof name === 'string' ? name : JSON.stringify(name)
  throw new AnalyzerError(`the ${what} '${shown}' is not supported; use ${[...table.keys()].join(', ')}`)
}

export function stringsOf(options: Options, name: string): readonly string[] {
  const value = options[name]
  if (Array.isArray(value) && value.every((item) => typeof item === 'string')) return value
  throw new AnalyzerError(`${name} must be an array of strings`)
}
