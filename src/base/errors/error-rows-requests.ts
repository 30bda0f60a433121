/** Errors of retries and deadlines (4xxx), and of overload protection (5xxx). */
import type { ErrorRow } from './error-row.ts'

export const REQUEST_ERRORS = {
  // Inherits the type of its cause: a disk that was full on every attempt can still be freed.
  retriesExhausted: {
    code: 4001,
    type: 'temporary',
    healsByItself: false,
    redis: 'ERR',
    httpStatus: 503,
    what: 'All attempts failed.',
    hint: 'Fix the cause of the last failure, then retry.',
    inheritsType: true,
  },
  deadlineExceeded: {
    code: 4002,
    type: 'temporary',
    healsByItself: true,
    redis: 'TRYAGAIN',
    httpStatus: 504,
    what: 'The deadline was exceeded; nothing was changed.',
    hint: 'Retry, with a longer timeout if this recurs.',
  },
  cancelled: {
    code: 4003,
    type: 'permanent',
    healsByItself: false,
    redis: 'ERR',
    httpStatus: 499,
    what: 'The caller cancelled the operation.',
    hint: 'No action is needed.',
  },
  breakerOpen: {
    code: 5001,
    type: 'temporary',
    healsByItself: true,
    redis: 'TRYAGAIN',
    httpStatus: 503,
    what: 'The circuit breaker is open after repeated failures of a dependency.',
    hint: 'The breaker closes when probes succeed. Check the dependency named in the message.',
  },
  overloaded: {
    code: 5002,
    type: 'resourceExhausted',
    healsByItself: true,
    redis: 'TRYAGAIN',
    httpStatus: 503,
    what: 'The node is overloaded; the request was not executed.',
    hint: 'Retry with backoff. If the error persists, add nodes or reduce the load.',
  },
  tooManyConnections: {
    code: 5003,
    type: 'resourceExhausted',
    healsByItself: true,
    redis: 'ERR',
    httpStatus: 503,
    what: 'The number of client connections has reached its limit.',
    hint: 'Use a connection pool, close idle connections, or raise max-connections.',
  },
} as const satisfies Record<string, ErrorRow>
