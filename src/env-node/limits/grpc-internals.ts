/**
 * The private members of grpc-js that the limits need: its API exposes neither HTTP/2 sessions and streams nor decompression.
 * The version is pinned. If an upgrade changes one of them, an assertion here fails in every gRPC test.
 */
import assert from 'node:assert/strict'
import type { Http2Server, ServerHttp2Stream } from 'node:http2'
import type { Server, ServerInterceptingCallInterface } from '@grpc/grpc-js'

type BaseCall = {
  readonly stream: ServerHttp2Stream
  /** `message` includes its 5-byte prefix. A rejection is sent as the status of the call. */
  decompressMessage: (message: Buffer, encoding: string) => Buffer | Promise<Buffer>
}

/** The server must have exactly one connection injector. */
export function http2ServerOf(server: Server): Http2Server {
  const [only, ...others] = (
    server as unknown as { http2Servers: Map<Http2Server, unknown> }
  ).http2Servers.keys()
  assert(only !== undefined && others.length === 0)
  return only
}

/** `call`: what the first interceptor receives. */
export function baseCallOf(call: ServerInterceptingCallInterface): BaseCall {
  const base = call as unknown as BaseCall
  assert(typeof base.stream === 'object' && typeof base.decompressMessage === 'function')
  return base
}
