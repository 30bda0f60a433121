/** Keeps the last log lines in memory for support bundles, because the node does not know where its standard error goes. */
import { type PlainRecord, redact } from '../../base/display/redaction.ts'
import { type LogFields, type Logger, USER_TEXT_FIELD } from '../../env/logger.ts'

const LINES_MAX = 1_000

export class RecentLog {
  readonly #lines: PlainRecord[] = []

  /** Oldest first. */
  get lines(): readonly PlainRecord[] {
    return this.#lines
  }

  /** Records the lines above the debug level, whatever level `logger` writes. */
  wrap(logger: Logger, bound: LogFields = {}): Logger {
    const recording = (level: 'info' | 'warning' | 'error') => (message: string, fields?: LogFields) => {
      if (this.#lines.length >= LINES_MAX) this.#lines.shift()
      const line: Record<string, unknown> = {
        time: new Date().toISOString(),
        level,
        message,
        ...bound,
        ...fields,
      }
      if (USER_TEXT_FIELD in line) line[USER_TEXT_FIELD] = '[omitted]'
      this.#lines.push(redact(line))
      logger[level](message, fields)
    }
    return {
      debug: (message, fields) => logger.debug(message, fields),
      info: recording('info'),
      warning: recording('warning'),
      error: recording('error'),
      with: (fields, level) => this.wrap(logger.with(fields, level), { ...bound, ...fields }),
    }
  }
}
