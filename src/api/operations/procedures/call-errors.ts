/** Converts errors between the executor, the code of a procedure and its caller. */

import { isCorruption, StorageError } from '../../../base/errors/errors.ts'
import type { CallError } from '../../../state/tables/executor/procedure-calls.ts'
import { MemberRejection } from '../../../state/tables/executor/rejection.ts'
import { FilterError } from '../../../state/tables/filter/filter-error.ts'
import { worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { LanguageLibraryError } from '../../../state/tables/text/language-libraries.ts'
import { AnswerTooLarge } from '../../../state/tables/view/result-size.ts'
import { TextIndexTooLarge } from '../../../state/tables/view/text-indexer.ts'
import { type ErrorFields, HoldfastError } from '../../holdfast-error.ts'
import { fieldsOf } from '../error-fields.ts'

const TEXT_CHARS_MAX = 4_096
/** The runtime throws these, so they indicate a bug rather than a decision of the procedure. */
const BUILT_IN_ERRORS: readonly string[] = ['TypeError', 'ReferenceError', 'RangeError', 'SyntaxError']

/** The error that the same statement has in a transaction. Null if the procedure must not be able to catch it. */
export function statementErrorOf(error: unknown): ErrorFields | null {
  if (error instanceof MemberRejection || isCorruption(error)) return null
  if (error instanceof RequestError || error instanceof HoldfastError || error instanceof StorageError)
    return fieldsOf(error)
  if (error instanceof FilterError)
    return fieldsOf(new RequestError('parameterInvalid', worded`cannot parse expression: ${error}`))
  const isRefusal =
    error instanceof AnswerTooLarge ||
    error instanceof LanguageLibraryError ||
    error instanceof TextIndexTooLarge
  return isRefusal ? fieldsOf(new RequestError('parameterInvalid', error)) : null
}

export function ownError({ code, message, hint, fields }: ErrorFields): CallError {
  return { name: 'HoldfastError', code, message, hint, fields }
}

/** Keeps the properties that the caller receives. The value comes from the procedure, so reading it may throw. */
export function callErrorOf(thrown: unknown): CallError {
  try {
    const { name, message, code, hint, fields } = Object(thrown) as Record<string, unknown>
    const isOwn = name === 'HoldfastError'
    return {
      name: textOf(name) ?? 'Error',
      message: textOf(message) ?? (textOf(String(thrown)) as string),
      code: typeof code === 'number' ? code : textOf(code),
      hint: isOwn ? textOf(hint) : undefined,
      fields: isOwn && Array.isArray(fields) ? fields.map(String) : undefined,
    }
  } catch {
    return { name: 'Error', message: 'the procedure threw a value that cannot be read' }
  }
}

export function indicatesBug({ name }: CallError): boolean {
  return BUILT_IN_ERRORS.includes(name)
}

function textOf(value: unknown): string | undefined {
  return typeof value === 'string' ? value.slice(0, TEXT_CHARS_MAX) : undefined
}
