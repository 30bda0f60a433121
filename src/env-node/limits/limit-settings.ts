/** The limits of the listeners (docs/reference/limits.md): their values, and the error messages for refused clients. */
import type { LimitName } from '../../env/network.ts'

const KIB = 1024
const MIB = 1024 * KIB

export type PortName = 'redis' | 'milvus' | 'eraft' | 'http' | 'peer'

export type LimitSettings = {
  /** The maximum number of authenticated connections per port. */
  readonly connectionsMax: number
  /** The maximum number of unauthenticated connections across all ports. */
  readonly unauthenticatedMax: number
  readonly authenticationTimeoutMs: number
  readonly streamsMax: number
  readonly memoryBytesMax: number
}

export const LIMIT_DEFAULTS: LimitSettings = {
  connectionsMax: 10_000,
  unauthenticatedMax: 10_000,
  authenticationTimeoutMs: 30_000,
  streamsMax: 1_000,
  memoryBytesMax: 128 * MIB,
}

/** The maximum size of a gRPC message (before and after decompression) or a REST body. */
export const REQUEST_BYTES_MAX = 64 * MIB
/** The same for a gRPC service that needs no credentials. */
export const PUBLIC_REQUEST_BYTES_MAX = KIB
/** The calls that a client may cancel on one gRPC connection within `CANCELLED_CALLS_PERIOD_MS`. */
export const CANCELLED_CALLS_MAX = 5_000
export const CANCELLED_CALLS_PERIOD_MS = 10_000
export const HEADER_BYTES_MAX = 16 * KIB
/** The part of the memory budget that unauthenticated connections may use. */
export const UNAUTHENTICATED_SHARE = 1 / 4
/**
 * The memory limit of an unauthenticated connection. It exceeds what `UNAUTHENTICATED_STREAMS_MAX` streams can send while
 * their credentials are verified.
 */
export const UNAUTHENTICATED_BYTES_MAX = 2 * MIB
export const UNAUTHENTICATED_STREAMS_MAX = 8
export const UNAUTHENTICATED_PIPELINE_MAX = 16

/** Estimates of the memory that Node.js, OpenSSL and nghttp2 allocate beside the received bytes. */
export const OVERHEAD_BYTES = {
  socket: 8 * KIB,
  tls: 64 * KIB,
  http1: 32 * KIB,
  http2: 96 * KIB,
  request: 16 * KIB,
} as const

const DESCRIPTIONS: Readonly<Record<LimitName, (settings: LimitSettings) => string>> = {
  'max-connections': () => 'too many connections on this port',
  'open-files': () => 'too many connections for the limit on open files (ulimit -n, LimitNOFILE)',
  'max-unauthenticated-connections': () => 'too many unauthenticated connections; the oldest is closed',
  'authentication-timeout': (settings) => `not authenticated within ${settings.authenticationTimeoutMs} ms`,
  'max-concurrent-streams': (settings) => `${settings.streamsMax} concurrent calls on one connection`,
  'cancelled-calls': () =>
    `more than ${CANCELLED_CALLS_MAX} cancelled calls in ${CANCELLED_CALLS_PERIOD_MS} ms; the connection closes after its running calls`,
  'unacknowledged-settings': () => 'the client keeps sending without acknowledging an HTTP/2 SETTINGS frame',
  'max-client-memory': (settings) =>
    `the request and reply buffers of all clients exceed ${settings.memoryBytesMax} bytes`,
  'unauthenticated-memory': () => 'unauthenticated connections use too much memory; the oldest is closed',
  'unauthenticated-bytes': () => `more than ${UNAUTHENTICATED_BYTES_MAX} bytes before authentication`,
  'unauthenticated-pipeline': () =>
    `more than ${UNAUTHENTICATED_PIPELINE_MAX} pipelined requests before authentication`,
  'handshake-timeout': () => 'the handshake or the request headers did not arrive in time',
  'header-size': () => `the request headers exceed ${HEADER_BYTES_MAX} bytes`,
  'request-size': () => 'the request is too large',
  'decompressed-size': () => `the message decompresses to more than ${REQUEST_BYTES_MAX} bytes`,
}

export const LIMIT_NAMES = Object.keys(DESCRIPTIONS) as readonly LimitName[]

export function describeLimit(limit: LimitName, settings: LimitSettings): string {
  return `limit ${limit} reached: ${DESCRIPTIONS[limit](settings)}`
}
