/**
 * How a command says why it failed: one line with code and name, one with what to do. Nothing
 * else of the program prints errors for people.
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
