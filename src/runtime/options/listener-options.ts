/** The rows of the option table that limit the listeners (docs/reference/limits.md). */
import { LIMIT_DEFAULTS } from '../../env-node/limits/limit-settings.ts'
import { durationKind, integerKind, sizeKind } from './value-kinds.ts'

const MIB = 1_048_576
const countKind = integerKind(1, 1_000_000, 'N', 'an integer from 1 to 1000000')

export const LISTENER_OPTIONS = {
  'max-connections': {
    kind: countKind,
    default: LIMIT_DEFAULTS.connectionsMax,
    summary: 'Maximum number of client connections on each of the Redis, Milvus and eRaft ports',
    detail: 'Unauthenticated connections are evicted to admit new ones. See [Limits](limits.md).',
    section: 'Limits',
  },
  'max-unauthenticated-connections': {
    kind: countKind,
    default: LIMIT_DEFAULTS.unauthenticatedMax,
    summary: 'Maximum number of unauthenticated connections over all ports; the oldest is closed first',
    detail: 'On Linux it is capped at a quarter of the limit on open files.',
    section: 'Limits',
  },
  'authentication-timeout': {
    kind: durationKind(500, 3_600_000),
    default: LIMIT_DEFAULTS.authenticationTimeoutMs,
    summary: 'Time for a new connection to authenticate, on a node with a password',
    section: 'Limits',
  },
  'max-concurrent-streams': {
    kind: countKind,
    default: LIMIT_DEFAULTS.streamsMax,
    summary: 'Maximum number of concurrent gRPC calls per connection; clients queue further calls',
    section: 'Limits',
  },
  'max-client-memory': {
    kind: sizeKind(8 * MIB, 1_024 * 1_024 * MIB),
    default: null,
    computedDefault: 'a quarter of the memory of the host or container, from 128MiB to 2GiB',
    summary: 'Memory budget for the request and reply buffers of all clients',
    detail:
      'Beyond the budget, the largest requests and replies are refused. It is separate from `max-memory`.',
    section: 'Limits',
  },
} as const
