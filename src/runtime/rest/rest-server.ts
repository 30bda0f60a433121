/** The HTTP/1.1 side of the Milvus port (docs/reference/rest.md). Loaded with the first HTTP connection. */
import { createServer, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { getRequestListener, type HttpBindings } from '@hono/node-server'
import { Hono } from 'hono'
import type { Logger } from '../../env/logger.ts'
import {
  chargeResponse,
  limitHttpConnection,
  limitHttpRequests,
  refuseMalformed,
} from '../../env-node/limits/http-limits.ts'
import { HEADER_BYTES_MAX } from '../../env-node/limits/limit-settings.ts'
import type { Endpoint } from '../../env-node/network/shared-port.ts'
import { RestCode, RestError } from '../../milvus/rest/rest-error.ts'
import type { MilvusService } from '../../server/gateway/milvus/milvus-service.ts'
import { RestExchange, type RestParts } from './rest-exchange.ts'
import { RestThread } from './rest-thread.ts'

type Bindings = { Bindings: HttpBindings }
type State = {
  readonly running: Set<RestExchange>
  /** The open connections, each with its last response while that is incomplete. */
  readonly sockets: Map<Socket, ServerResponse | null>
  isClosing: boolean
}

const PREFIX = '/v2/vectordb/'
const HEADERS_TIMEOUT_MS = 10_000
const REQUEST_TIMEOUT_MS = 300_000
/**
 * The idle timeout of a keep-alive connection. It is longer than the 60 s after which most load balancers close an idle
 * connection themselves.
 */
const KEEP_ALIVE_MS = 75_000
const TIMEOUT_CHECK_MS = 2_000
/** How long shutdown waits for the responses to interrupted requests to reach their clients. */
const FLUSH_MS = 250

/** Routes of Milvus that Holdfast does not serve, with advice. */
const UNSERVED: Readonly<Record<string, string>> = {
  'jobs/:kind{import|external_collection}/*': 'use holdfast import',
  'jobs/snapshot/*': 'use holdfast snapshot',
  'resource_groups/*': 'the cluster places replicas itself',
  'collections/:action{(add|alter|drop)_function(_field)?}':
    'define functions when you create the collection',
  'collections/fields/drop': 'fields can be added but not dropped',
  'collections/struct_fields/*': 'use Array or JSON fields',
  'file_resources/*': 'give word lists in analyzer_params',
  ':kind{segments|quotacenter}/*': 'see /metrics on the HTTP port',
}

export async function openRest(service: () => MilvusService, logger: Logger): Promise<Endpoint> {
  const thread = new RestThread()
  const state: State = { running: new Set(), sockets: new Map(), isClosing: false }
  const app = createApp({ service, thread, logger }, await thread.routes, state)
  // Do not override the global Request and Response classes, because the object store clients need those of Node.js.
  const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false })
  const server = createServer(
    {
      maxHeaderSize: HEADER_BYTES_MAX,
      headersTimeout: HEADERS_TIMEOUT_MS,
      requestTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: KEEP_ALIVE_MS,
      connectionsCheckingInterval: TIMEOUT_CHECK_MS,
    },
    limitHttpRequests((incoming, outgoing) => void listener(incoming, outgoing)),
  )
  server.on('request', ({ socket }, response) => trackResponse(state, socket, response))
  server.on('clientError', refuseMalformed)
  // The server has no port of its own, and tracks connections and their timeouts only after this event.
  server.emit('listening')
  return {
    serve: (socket, slot) => {
      limitHttpConnection(socket, slot)
      if (socket.destroyed) return
      state.sockets.set(socket, null)
      socket.once('close', () => state.sockets.delete(socket))
      server.emit('connection', socket)
    },
    close: async (drainMs) => {
      await drain(state, drainMs, logger)
      server.close()
      await thread.close()
    },
  }
}

function createApp(parts: RestParts, routes: readonly string[], state: State): Hono<Bindings> {
  const app = new Hono<Bindings>({ strict: false })
  const respond = (body: string | Uint8Array<ArrayBuffer>, status: number, more: object = {}): Response => {
    const headers = { 'content-type': 'application/json; charset=utf-8', ...more }
    return new Response(body, {
      status,
      headers: { ...headers, ...(state.isClosing && { connection: 'close' }) },
    })
  }
  const fail = ({ code, message, status }: RestError, headers: object = {}): Response =>
    respond(JSON.stringify({ code, message }), status, {
      ...headers,
      ...(status === 503 && { 'retry-after': '1' }),
    })

  // Reject requests with an Origin header, because any web page can POST to a loopback port. Checking the content type would not
  // work, since the Node.js SDK sends its bodies as text/plain.
  app.use(async ({ env }, next) =>
    env.incoming.headers.origin === undefined
      ? next()
      : fail(
          new RestError(
            RestCode.notPermitted,
            'requests from web pages (with an Origin header) are refused',
            403,
          ),
        ),
  )
  for (const route of routes) {
    app.post(PREFIX + route, async ({ env }) => {
      const exchange = new RestExchange(parts, env.incoming, env.outgoing)
      state.running.add(exchange)
      try {
        const body = await exchange.run(route)
        chargeResponse(env.incoming, body.length)
        return respond(body, 200)
      } catch (error) {
        return fail(error as RestError)
      } finally {
        state.running.delete(exchange)
      }
    })
    app.all(PREFIX + route, () =>
      fail(new RestError(RestCode.unimplemented, 'use POST', 405), { allow: 'POST' }),
    )
  }
  for (const [pattern, advice] of Object.entries(UNSERVED))
    app.post(PREFIX + pattern, ({ req }) =>
      fail(new RestError(RestCode.unimplemented, `${req.path} is not supported: ${advice}`)),
    )
  app.notFound(({ req }) =>
    fail(
      new RestError(
        RestCode.unimplemented,
        `no route ${req.path}; this port serves gRPC and POST ${PREFIX}… (docs/reference/rest.md)`,
        404,
      ),
    ),
  )
  return app
}

function trackResponse(state: State, socket: Socket, response: ServerResponse): void {
  if (!state.sockets.has(socket)) return
  state.sockets.set(socket, response)
  response.once('finish', () => {
    if (state.sockets.get(socket) !== response) return
    state.sockets.set(socket, null)
    if (state.isClosing) socket.destroySoon()
  })
}

/**
 * Closes idle connections now, and the others after their response. Requests that outlast `drainMs` are interrupted.
 * `Server.close` cannot do this, because it treats a connection as idle while its response is still being sent.
 */
async function drain(state: State, drainMs: number, logger: Logger): Promise<void> {
  state.isClosing = true
  for (const [socket, response] of state.sockets) if (response === null) socket.destroy()
  const interrupt = setTimeout(() => {
    const clients = [...state.sockets.values()].filter((response) => response !== null).length
    if (clients > 0)
      logger.warning('drain-timeout expired before all REST requests were answered', { clients })
    for (const exchange of state.running) exchange.interrupt()
  }, drainMs)
  const force = setTimeout(() => {
    for (const socket of state.sockets.keys()) socket.destroy()
  }, drainMs + FLUSH_MS)
  await Promise.all(
    [...state.sockets.keys()].map((socket) => new Promise((resolve) => socket.once('close', resolve))),
  )
  clearTimeout(interrupt)
  clearTimeout(force)
}
