/**
 * A problem with an option, and its source. Problems are collected and reported together, so that an operator
 * can fix them all in one pass.
 */

import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { environmentVariable, type OptionName } from './option-table.ts'

export type OptionSource =
  | { readonly kind: 'flag' }
  | { readonly kind: 'environment' }
  | { readonly kind: 'file'; readonly path: string; readonly line: number; readonly column: number }
  | { readonly kind: 'default' }

export type OptionProblem = {
  /** The source to change: `file:line:column`, `--flag` or the environment variable. */
  readonly where: string
  /** The problem, as a sentence without its full stop. */
  readonly message: string
  /** The allowed values; null if the message states them. */
  readonly allowed: string | null
  /** Marks an unprotected bind beyond loopback, which is reported with its own error code. */
  readonly kind?: 'exposure'
}

export function describeSource(name: OptionName, source: OptionSource): string {
  switch (source.kind) {
    case 'flag':
      return `--${name}`
    case 'environment':
      return environmentVariable(name)
    case 'file':
      return `${source.path}:${source.line}:${source.column}`
    case 'default':
      return `the default of --${name}`
  }
}

export function describeProblem(problem: OptionProblem): string {
  const allowed = problem.allowed === null ? '' : `; ${problem.allowed}`
  return `${problem.where}: ${problem.message}${allowed}`
}

/** Combines all problems into one error, with a specific error code where one applies. */
export function configurationError(problems: readonly OptionProblem[]): StorageError {
  const lines = problems.map((problem) => `\n  ${describeProblem(problem)}`).join('')
  const isExposure = problems.length === 1 && problems[0]?.kind === 'exposure'
  const count = problems.length === 1 ? 'an option is' : `${problems.length} options are`
  return storageError(isExposure ? 'unsafeExposure' : 'invalidConfiguration', {
    message: `${count} invalid:${lines}`,
    hint: isExposure
      ? 'docs/reference/options.md describes password-file and force-insecure-bind.'
      : 'docs/reference/options.md lists every option; holdfast config check FILE validates a configuration file.',
  })
}
