/**
 * Decoded requests and responses of the HTTP port. The listener enforces the limits on bytes, time and
 * connections, and passes no request body. Handlers do no I/O.
 */
import type { Address } from './network.ts'

export type HttpRequest = {
  /** Upper case. */
  readonly method: string
  /** Decoded, without the query: `/status`. */
  readonly path: string
  /** If a name is repeated, its last value is used. */
  readonly query: ReadonlyMap<string, string>
  /** Names in lower case. */
  readonly headers: ReadonlyMap<string, string>
  /** The client's IP address. */
  readonly address: string
}

export type HttpResponse = {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | Uint8Array
  /**
   * The request had valid credentials, so its connection can no longer be evicted to make space for unauthenticated
   * connections.
   */
  readonly isAuthenticated?: boolean
}

/** A rejection produces a 500 response and an error in the log. */
export type HttpHandler = (request: HttpRequest) => Promise<HttpResponse>

export interface HttpListener {
  /** The listening address, with the port that was actually bound (never 0). */
  readonly address: Address
  /** Stops accepting requests, and gives those in progress one second to finish. */
  close(): Promise<void>
}

/** Builds an RFC 9457 error response. */
export function problemResponse(status: number, title: string, detail: string): HttpResponse {
  return {
    status,
    headers: { 'content-type': 'application/problem+json' },
    body: `${JSON.stringify({ type: 'about:blank', title, status, detail })}\n`,
  }
}

/** Outgoing HTTP requests. */
export interface HttpClient {
  /**
   * Resolves with the response status, without reading the body or following redirects. Rejects with a
   * `NetworkFault` if no response arrives within `timeoutMs`, so it always settles.
   */
  post(url: string, body: string, timeoutMs: number): Promise<number>
}
