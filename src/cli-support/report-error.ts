/**
 * Formats a command's failure: one line with the code and name, and one with the hint. All errors for users
 * are printed through this module.
 */
import { type StorageError, toStorageError } from '../base/errors/errors.ts'
import type { CommandContext } from './command-context.ts'

export function reportError(
  context: Pick<CommandContext, 'writeError'>,
  what: string,
  thrown: unknown,
): StorageError {
  const error = toStorageError(thrown)
  context.writeError(renderError(what, error))
  return error
}

/** `holdfast: can't start: 3008 portInUse: …`, then the hint. */
export function renderError(what: string, error: StorageError): string {
  const heals = error.healsByItself ? ' (recovers automatically once the cause is resolved)' : ''
  return `holdfast: ${what}: ${error.code} ${error.name}: ${error.message}${heals}\n  ${error.hint}\n`
}
