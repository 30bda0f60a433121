/**
 * Detects failed assertions and programming errors, such as a TypeError, which no fault excuses. Much of the
 * product catches errors, logs them and retries, so such a bug would otherwise go unnoticed.
 */
import type { LogFields, Logger } from '../../src/env/logger.ts'

const ASSERTION_FAILURE = /^(Assertion|Type|Range|Reference)Error/
const CAUSES_MAX = 10

/** The error and its causes, outermost first. Only the last may be a non-error value. */
export function causesOf(error: unknown): readonly unknown[] {
  const causes: unknown[] = []
  for (let at = error; at !== undefined && at !== null && causes.length < CAUSES_MAX;) {
    causes.push(at)
    at = at instanceof Error ? at.cause : undefined
  }
  return causes
}

/** Whether the error or any of its causes is a bug. */
export function isBug(error: unknown): boolean {
  return causesOf(error).some((cause) => cause instanceof Error && ASSERTION_FAILURE.test(cause.name))
}

/** Wraps `logger`, and calls `onError` for every error that is logged, at any level and in any field. */
export function watchLogger(logger: Logger, onError: (error: Error) => void): Logger {
  const at = (level: 'debug' | 'info' | 'warning' | 'error') => (message: string, fields?: LogFields) => {
    logger[level](message, fields)
    for (const value of Object.values(fields ?? {})) if (value instanceof Error) onError(value)
  }
  return {
    debug: at('debug'),
    info: at('info'),
    warning: at('warning'),
    error: at('error'),
    with: (fields) => watchLogger(logger.with(fields), onError),
  }
}
