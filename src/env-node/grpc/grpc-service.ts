/** The interface between the gRPC server and the services that it offers. */
import type { MemoryLease, MemoryLeases } from '../../base/memory-lease.ts'

export type GrpcService = {
  /** The .proto file that defines the service, and the service's full name. */
  readonly file: string
  readonly name: string
  /** Its calls need no credentials. They must be small, and do not authenticate their connection. */
  readonly isPublic?: boolean
  /** Admits the working memory of calls. */
  readonly workingMemory?: () => MemoryLeases | undefined
  /** Handles every method. grpc-codec.ts describes the form of requests and replies. */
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

/** Reads a gRPC metadata value. The name is in lower case. */
export type GrpcMetadata = (name: string) => string | undefined

export type GrpcContext = {
  /** The client's IP address. */
  readonly address: string
  /** Aborts when the deadline passes, the client cancels, or the connection closes. */
  readonly signal: AbortSignal
  readonly lease: MemoryLease
  readonly stream: {
    /** Unique among the connections of all nodes. */
    readonly connection: string
    /** Waits briefly for the client to half-close. One caller at a time. */
    isHalfClosed(): Promise<boolean>
  }
}
