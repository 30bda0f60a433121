/**
 * The process logger, built on pino. It writes one JSON object per line, or one readable line per entry on a
 * terminal. Lines are written in the background: if a pipe is full or a file is unwritable, lines are dropped instead of
 * blocking the process, and the number of dropped lines is logged once writing works again.
 */

import { type DestinationStream, type LoggerOptions, type Logger as Pino, pino, stdSerializers } from 'pino'
import { StorageError } from '../../base/errors/errors.ts'
import type { LogLevel } from '../../base/log-levels.ts'
import type { LogFields, Logger } from '../../env/logger.ts'
import { LogSink } from './log-sink.ts'
import { formatPrettyLine } from './pretty-line.ts'

export type NodeLoggerOptions = {
  readonly level: LogLevel
  /** Writes one short human-readable line per entry instead of JSON. */
  readonly isPretty?: boolean
  /** The file descriptor to write to. Defaults to standard error, which leaves standard output for the command's results. */
  readonly target?: number
  /** Added to every line, such as the node's id. */
  readonly fields?: LogFields
}

export interface NodeLogger extends Logger {
  /**
   * Writes all queued lines synchronously, for use before exit. It does not wait for a background write in
   * progress, whose lines may therefore appear after the others.
   */
  flushSync(): void
}

const STANDARD_ERROR = 2
const REDACTED_FIELDS = [
  'password',
  'secret',
  'token',
  'authorization',
  'accessKey',
  'secretKey',
  'connectionString',
]

export function createNodeLogger(options: NodeLoggerOptions): NodeLogger {
  const sink = new LogSink(options.target ?? STANDARD_ERROR, (lostLines) =>
    logger.warn({ lostLines }, 'log lines were dropped because the log output was slow or unwritable'),
  )
  const stream: DestinationStream =
    options.isPretty === true ? { write: (line) => sink.write(formatPrettyLine(line)) } : sink
  const logger: Pino = pino(pinoOptions(options), stream)
  return { ...wrap(logger), flushSync: () => sink.flushSync() }
}

function pinoOptions(options: NodeLoggerOptions): LoggerOptions {
  return {
    level: options.level === 'warning' ? 'warn' : options.level,
    base: options.fields ?? {},
    timestamp: () => `,"time":"${new Date().toISOString()}"`,
    messageKey: 'message',
    formatters: { level: (label) => ({ level: label === 'warn' ? 'warning' : label }) },
    serializers: { error: serializeError, cause: serializeError },
    redact: { paths: REDACTED_FIELDS.flatMap((name) => [name, `*.${name}`]), censor: '[redacted]' },
  }
}

/** Corruption and an exhausted resource are not faults of the code, so their `stack` has no frames. */
function serializeError(error: Error): unknown {
  const serialized = stdSerializers.errWithCause(error)
  if (!(error instanceof StorageError) || !['corruption', 'resourceExhausted'].includes(error.type))
    return serialized
  type Link = { stack?: unknown; cause?: Link }
  for (let link = serialized as Link | undefined; typeof link?.stack === 'string'; link = link.cause)
    link.stack = link.stack.replace(/\n +at .*/s, '')
  return serialized
}

function wrap(logger: Pino): Logger {
  return {
    debug: (message, fields) => logger.debug(fields ?? {}, message),
    info: (message, fields) => logger.info(fields ?? {}, message),
    warning: (message, fields) => logger.warn(fields ?? {}, message),
    error: (message, fields) => logger.error(fields ?? {}, message),
    with: (fields, level) => wrap(logger.child(fields, level === undefined ? undefined : { level })),
  }
}
