/**
 * Structured logging. `fields` are plain data, and must never contain secrets or the values of users' keys.
 */
export type LogFields = Readonly<Record<string, unknown>>

export interface Logger {
  debug(message: string, fields?: LogFields): void
  info(message: string, fields?: LogFields): void
  warning(message: string, fields?: LogFields): void
  error(message: string, fields?: LogFields): void
  /** A logger that adds `fields` to each of its lines. `level` replaces the configured minimum level. */
  with(fields: LogFields, level?: 'debug' | 'info'): Logger
}

/** The field for text that may contain user data, such as a script's output. Support bundles omit it. */
export const USER_TEXT_FIELD = 'text'
