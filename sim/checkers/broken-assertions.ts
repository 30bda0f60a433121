/**
 * Nothing excuses a broken assertion, or a program that stumbles over its own `undefined`. Much of the product catches
 * whatever is thrown, logs it and tries again: there a bug would cost an attempt, and nobody would hear of it.
 */
import type { LogFields, Logger } from '../../src/env/logger.ts'

const BROKEN = /^(Assertion|Type|Range|Reference)Error/
const CAUSES_MAX = 10

/** The error and what caused it, outermost first. Only the last may be something else than an error. */
export function causesOf(error: unknown): readonly unknown[] {
  const causes: unknown[] = []
  for (let at = error; at !== undefined && at !== null && causes.length < CAUSES_MAX; ) {
    causes.push(at)
    at = at instanceof Error ? at.cause : undefined
  }
  return causes
}

/** It, or what has caused it. */
export function isBug(error: unknown): boolean {
  return causesOf(error).some((cause) => cause instanceof Error && BROKEN.test(cause.name))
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
