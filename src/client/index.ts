/**
 * {@link connectRedis} and {@link connectMilvus} add failover to ioredis and the Milvus SDK. See docs/clients/failover-client.md.
 *
 * @module holdfast/client
 */
export { FailoverError, type FailoverErrorCode } from './failover-error.ts'
export type { FailoverEvents, HostState } from './host-pool.ts'
export { connectMilvus, type FailoverMilvus, type MilvusClientOptions } from './milvus-client.ts'
export type { FailoverOptions, FailoverPolicy, TlsOptions } from './policy.ts'
export { connectRedis, type FailoverRedis, type RedisClientOptions } from './redis-client.ts'
