/**
 * Serves unary gRPC methods. Loaded only when a gRPC port is enabled.
 *
 * Failure model: services report application errors in their replies. A thrown temporary error becomes
 * UNAVAILABLE, which clients retry. Any other exception is logged and becomes INTERNAL.
 */
import { randomUUID } from 'node:crypto'
import {
  type Metadata,
  Server,
  ServerCredentials,
  type ServerUnaryCall,
  type ServiceDefinition,
  status,
  type UntypedHandleCall,
} from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { StorageError } from '../base/errors/errors.ts'
import type { Logger } from '../env/logger.ts'
import type { Address } from '../env/network.ts'
import { type Doorkeeper, type Refusal, stateOfCall, unaryCalls } from './grpc-unary-call.ts'
import { ClientLimits, type PortLimiter } from './limits/client-limits.ts'
import { limitSessions } from './limits/grpc-limits.ts'
import { REQUEST_BYTES_MAX } from './limits/limit-settings.ts'
import { type Endpoint, listenShared } from './shared-port.ts'
import type { TlsGate } from './tls-gate.ts'

export type GrpcService = {
  /** The .proto file that defines the service, and the service's full name. */
  readonly file: string
  readonly name: string
  /** Handles every method. Requests keep the .proto field names, and 64-bit integers are strings. */
  readonly call: (
    method: string,
    request: unknown,
    metadata: GrpcMetadata,
    context: GrpcContext,
  ) => Promise<unknown>
  /** The reply to a call that is still running when the server closes; null: the call fails with its connection. */
  readonly interrupt?: (method: string) => object | null
  /**
   * Authenticates a call from its headers. Returns the reply to a refused call, whose request is never read, or null, which also
   * marks the connection as authenticated. Errors are reported like those of `call`.
   */
  readonly refuse?: (metadata: GrpcMetadata, address: string) => object | null | Promise<object | null>
  /** Whether an error of `call` is reported as PERMISSION_DENIED, with its message. */
  readonly isDenial?: (error: unknown) => error is Error
}

/** Reads a gRPC metadata value. */
export type GrpcMetadata = (name: string) => string | undefined

export type GrpcContext = {
  /** The client's IP address. */
  readonly address: string
  /** Aborts when the deadline passes, the client cancels, or the connection closes. */
  readonly signal: AbortSignal
  readonly stream: { readonly connection: string; readonly isHalfClosed: () => Promise<boolean> }
}

/** For each running call, the function that interrupts it. */
type RunningCalls = Set<() => void>

export type GrpcListener = { readonly address: Address; close(): Promise<void> }

const CLOSE_GRACE_MS = 1_000
/** For the replies to interrupted calls to reach their clients. */
const FLUSH_MS = 250

/** A port for gRPC alone. Rejects with `NetworkFault` when the address can't be bound. */
export function listenGrpc(
  address: Address,
  services: readonly GrpcService[],
  logger: Logger,
  gate?: TlsGate,
  limiter: PortLimiter = new ClientLimits().port('eraft'),
): Promise<GrpcListener> {
  const http1 = async (): Promise<Endpoint> => ({
    serve: (socket) => socket.destroy(),
    close: async () => {},
  })
  const http2 = async (): Promise<Endpoint> => openGrpc(services, logger, limiter)
  return listenShared(address, { http1, http2 }, logger, gate, limiter)
}

/** Serves connections that the caller has accepted and `limiter` has admitted. */
export function openGrpc(services: readonly GrpcService[], logger: Logger, limiter: PortLimiter): Endpoint {
  const running: RunningCalls = new Set()
  const server = makeServer(services, running, logger)
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure())
  limitSessions(server, limiter)
  return {
    serve: (socket) => injector.injectConnection(socket),
    close: async () => {
      await close(server, running, () => injector.drain(0))
      injector.destroy()
    },
  }
}

function makeServer(services: readonly GrpcService[], running: RunningCalls, logger: Logger): Server {
  const server = new Server({
    'grpc.max_receive_message_length': REQUEST_BYTES_MAX,
    'grpc.max_send_message_length': -1,
    'grpc.enable_channelz': 0,
    interceptors: [unaryCalls(doorkeeperOf(services, logger))],
  })
  for (const service of services) {
    const { file, name } = service
    const definition = loadSync(file, { keepCase: true, longs: String, defaults: true })[name]
    if (definition === undefined || 'format' in definition)
      throw new Error(`${file} defines no service ${name}`)
    const methods = Object.keys(definition)
    server.addService(definition as ServiceDefinition, answering(service, methods, running, logger))
  }
  return server
}

function doorkeeperOf(services: readonly GrpcService[], logger: Logger): Doorkeeper {
  const refusalOf = (reply: object | null): Refusal | null => (reply === null ? null : { reply })
  return (path, metadata, peer) => {
    const service = services.find(({ name }) => path.startsWith(`/${name}/`))
    const fail = (error: unknown): Refusal => ({ failure: failureOf(error, path, logger) })
    try {
      const reply = service?.refuse?.(readerOf(metadata), hostOf(peer)) ?? null
      return reply instanceof Promise ? reply.then(refusalOf, fail) : refusalOf(reply)
    } catch (error) {
      return fail(error)
    }
  }
}

/** grpc-js appends the port to an IPv6 address without brackets. */
function hostOf(peer: string): string {
  const colon = peer.lastIndexOf(':')
  return colon < 0 ? peer : peer.slice(0, colon)
}

function readerOf(metadata: Metadata): GrpcMetadata {
  return (name) => metadata.get(name)[0]?.toString()
}

/** The gRPC status for a thrown error. */
function failureOf(error: unknown, method: string, logger: Logger): { code: status; details: string } {
  if (error instanceof StorageError && error.type === 'temporary')
    return {
      code: status.UNAVAILABLE,
      details: `${error.code} ${error.name}: ${error.message} ${error.hint}`,
    }
  logger.error('a gRPC call failed', { method, error })
  return { code: status.INTERNAL, details: 'internal error; see the node log' }
}

function answering(
  service: GrpcService,
  methods: readonly string[],
  running: RunningCalls,
  logger: Logger,
): Record<string, UntypedHandleCall> {
  const serverId = randomUUID()
  const calls = methods.map((method) => {
    const call: UntypedHandleCall = (
      unary: ServerUnaryCall<unknown, unknown>,
      reply: (error: object | null, value?: unknown) => void,
    ) => {
      const state = stateOfCall(unary.metadata)
      const { signal, peer } = state
      const finish = (error: object | null, value?: unknown): void => {
        state.onAnswer()
        if (running.delete(interrupt) && !signal.aborted) reply(error, value)
      }
      const interrupt = (): void => {
        const value = service.interrupt?.(method) ?? null
        if (value !== null) finish(null, value)
      }
      running.add(interrupt)
      const stream = { connection: `${serverId} ${peer}`, isHalfClosed: () => state.isHalfClosed() }
      const context = { address: hostOf(peer), signal, stream }
      service.call(method, unary.request, readerOf(unary.metadata), context).then(
        (value) => finish(null, value),
        (error: unknown) => {
          if (service.isDenial?.(error))
            return finish({ code: status.PERMISSION_DENIED, details: error.message })
          const isCancelled = signal.aborted && error === signal.reason
          finish(
            isCancelled ? { code: status.CANCELLED } : failureOf(error, `${service.name}/${method}`, logger),
          )
        },
      )
    }
    return [method, call]
  })
  return Object.fromEntries(calls) as Record<string, UntypedHandleCall>
}

/** Open connections keep the process alive; `tryShutdown` can return before injected ones have ended, so the timers outlive it. */
function close(server: Server, running: RunningCalls, destroyInjected: () => void): Promise<void> {
  return new Promise((resolve) => {
    const force = (): void => {
      destroyInjected()
      server.forceShutdown()
      resolve()
    }
    setTimeout(() => {
      for (const interrupt of running) interrupt()
      setTimeout(force, FLUSH_MS).unref()
    }, CLOSE_GRACE_MS).unref()
    server.tryShutdown(() => resolve())
  })
}
