/** Carries the warnings and errors of a worker thread to the node's logger, so that they reach the application's `onLog`. */
import { errorFromJson, errorToJson } from '../base/errors/error-json.ts'
import { toStorageError } from '../base/errors/errors.ts'
import type { LogFields, Logger } from '../env/logger.ts'

/** Structured cloning drops the code and the hint of an error, so `fields.error` travels as JSON. */
export type ThreadLogEntry = {
  readonly level: 'warning' | 'error'
  readonly message: string
  readonly fields: LogFields
}

export function createThreadLogger(post: (entry: ThreadLogEntry) => void, bound: LogFields = {}): Logger {
  const at =
    (level: ThreadLogEntry['level']) =>
    (message: string, given: LogFields = {}): void => {
      post({
        level,
        message,
        fields: mapError({ ...bound, ...given }, (error) => errorToJson(toStorageError(error))),
      })
    }
  return {
    debug: () => {},
    info: () => {},
    warning: at('warning'),
    error: at('error'),
    with: (fields) => createThreadLogger(post, { ...bound, ...fields }),
  }
}

export function logFromThread(logger: Logger, { level, message, fields }: ThreadLogEntry): void {
  logger[level](message, mapError(fields, errorFromJson))
}

function mapError(fields: LogFields, convert: (error: unknown) => unknown): LogFields {
  return fields['error'] === undefined ? fields : { ...fields, error: convert(fields['error']) }
}
