/**
 * The counters and timers of a process. Create the single instance before the node's environment, because the
 * disk and the engines are timed by wrappers (timed-world.ts). A node whose environment has no instance, as in the
 * simulator, creates its own.
 */

import { OperationLatencies } from '../../base/operation-latencies.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { ErrorCounts } from './error-counts.ts'
import { OpenCalls } from './open-calls.ts'
import { ProcedureCounts } from './procedure-counts.ts'

export type Measurements = {
  readonly errors: ErrorCounts
  readonly latencies: OperationLatencies
  readonly openCalls: OpenCalls
  readonly procedures: ProcedureCounts
}

export function createMeasurements(clock: Pick<Clock, 'monotonicMs'>): Measurements {
  const nowMs = (): number => clock.monotonicMs()
  const latencies = new OperationLatencies()
  return {
    errors: new ErrorCounts(nowMs),
    latencies,
    openCalls: new OpenCalls(latencies, nowMs),
    procedures: new ProcedureCounts(),
  }
}

/** Wraps a logger to count the errors in its warning and error lines. An error is logged where it is handled. */
export function countingLogger(logger: Logger, errors: ErrorCounts): Logger {
  const count = (fields?: Readonly<Record<string, unknown>>): void => {
    if (fields?.['error'] instanceof Error) errors.logged(fields['error'])
  }
  return {
    debug: (message, fields) => logger.debug(message, fields),
    info: (message, fields) => logger.info(message, fields),
    warning: (message, fields) => {
      count(fields)
      logger.warning(message, fields)
    },
    error: (message, fields) => {
      count(fields)
      logger.error(message, fields)
    },
    with: (fields, level) => countingLogger(logger.with(fields, level), errors),
  }
}
