/** The failover client: `import { connectRedis, connectMilvus } from 'holdfast/client'`. See docs/guide/client.md. */
export { FailoverError, type FailoverErrorCode } from './failover-error.ts'
export type { FailoverEvents, HostState } from './host-pool.ts'
export { connectMilvus, type FailoverMilvus, type MilvusClientOptions } from './milvus-client.ts'
export type { FailoverOptions, FailoverPolicy, TlsOptions } from './policy.ts'
export { connectRedis, type FailoverRedis, type RedisClientOptions } from './redis-client.ts'
