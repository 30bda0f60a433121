/**
 * Nothing excuses a broken assertion, or a program that stumbles over its own `undefined`. Much of the product catches
 * whatever is thrown, logs it and tries again: there a bug would cost an attempt, and nobody would hear of it.
 */
import type { LogFields, Logger } from '../../src/env/logger.ts'

const BROKEN = /^(Assertion|Type|Range|Reference)Error/
const CAUSES_MAX = 10

/** It, or what has caused it. */
export function isBug(error: unknown): boolean {
  let cause = error
  for (let depth = 0; depth < CAUSES_MAX && cause instanceof Error; depth++, cause = cause.cause) {
    if (BROKEN.test(cause.name)) return true
  }
  return false
}

/** Logs as `logger` does; `onError` hears of every error that is logged, at any level and under any name. */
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
