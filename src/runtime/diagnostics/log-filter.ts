/**
 * A restart to change `log-level` often ends the problem under investigation, and debug logging that stays on fills the disk.
 * An operator can therefore override the level of a running node, but only for a limited time. The override is not stored.
 */
import { LOG_LEVELS, type LogLevel } from '../../base/log-levels.ts'
import type { LogFields, Logger } from '../../env/logger.ts'
import type { LogLevelOverride, LogLevelState } from '../../redis/monitoring/diagnostics-request.ts'

export class LogFilter {
  /** Drops the lines below the current level. Its child loggers follow later changes of the level. */
  readonly logger: Logger
  readonly #configured: LogLevel
  #override: { readonly level: LogLevel; readonly endMs: number; readonly timer: NodeJS.Timeout } | null =
    null

  constructor(output: Logger, configured: LogLevel) {
    this.#configured = configured
    this.logger = this.#filter(output.with({}, 'debug'))
  }

  get level(): LogLevel {
    return this.#override?.level ?? this.#configured
  }

  get state(): LogLevelState {
    const remainingMs = this.#override && Math.max(0, Math.ceil(this.#override.endMs - performance.now()))
    return { level: this.level, configured: this.#configured, remainingMs }
  }

  /** Replaces the current override, including its timer. Setting the configured level ends the override. */
  set({ level, durationMs }: LogLevelOverride): void {
    this.stop()
    // Each change is logged at every level, because it explains why lines appear or are missing.
    const logger = this.logger.with({}, 'info')
    if (level === this.#configured) {
      logger.info('log level restored', { logLevel: level })
      return
    }
    const timer = setTimeout(() => this.set({ level: this.#configured, durationMs: 0 }), durationMs).unref()
    this.#override = { level, endMs: performance.now() + durationMs, timer }
    logger.info('log level changed', { logLevel: level, durationMs })
  }

  stop(): void {
    clearTimeout(this.#override?.timer)
    this.#override = null
  }

  #filter(output: Logger): Logger {
    const at = (level: LogLevel) => (message: string, fields?: LogFields) => {
      if (LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(this.level)) output[level](message, fields)
    }
    return {
      debug: at('debug'),
      info: at('info'),
      warning: at('warning'),
      error: at('error'),
      // A child with a level of its own, such as the audit log, bypasses the filter.
      with: (fields, level) =>
        level === undefined ? this.#filter(output.with(fields)) : output.with(fields, level),
    }
  }
}
