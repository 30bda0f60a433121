/** The rows of the option table that control how Redis clients discover nodes (docs/clients/sentinel.md). */
import { DEFAULT_SENTINEL_NAME } from '../../redis/redis-configuration.ts'
import { nodeAddressesKind, serviceNameKind } from './value-kinds.ts'

export const DISCOVERY_OPTIONS = {
  'sentinel-name': {
    kind: serviceNameKind,
    default: DEFAULT_SENTINEL_NAME,
    summary: 'Service name for Redis Sentinel clients',
    detail:
      'Set the same name on all nodes. See [Sentinel clients](../clients/sentinel.md#sentinel-clients).',
    section: 'Cluster',
  },
  'announce-redis': {
    kind: nodeAddressesKind,
    default: null,
    summary: 'Redis address of each node for Sentinel and Cluster clients behind NAT or a port mapping',
    detail:
      'Set the same list on all nodes. An unlisted node is reported at its `advertise-host` and `redis-port`, ' +
      'which the admin commands always use.',
    section: 'Cluster',
  },
} as const
