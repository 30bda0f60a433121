/**
 * What the HTTP port answers. Pure: a request in, an answer out, everything read from one status.
 *
 * `/livez` says that the main loop turns: that it answers at all is the proof. `/readyz` says
 * that this node can serve what it is asked; `/healthz` that nothing needs an operator. An
 * orchestrator restarts on the first and must never restart on the others: a restart heals
 * neither a full disk nor a lost majority. Whoever asks `/healthz` for JSON gets each part with its
 * reason, its code and what to do.
 */
import { type HttpHandler, type HttpRequest, type HttpResponse, problemResponse } from '../../env/http.ts'
import { type Metric, renderMetrics } from '../monitoring/metrics-text.ts'
import type { NodeStatus, NodeStatusSource } from '../monitoring/node-status.ts'

/** Committed entries a replica may have still to apply and count as caught up. */
export const READY_APPLY_LAG_MAX = 1_000

export type HttpRoutesOptions = {
  /** null while the node starts: recovery may take long, and probes want an answer. */
  readonly node: () => NodeStatusSource | null
  /** For as long as there is no node to ask. */
  readonly processMetrics: () => readonly Metric[]
}

type Route = (options: HttpRoutesOptions, request: HttpRequest) => HttpResponse

const ROUTES: ReadonlyMap<string, Route> = new Map<string, Route>([
  ['/', () => text(200, `${[...ROUTES.keys()].slice(1).join('\n')}\n`)],
  ['/livez', () => text(200, 'ok\n')],
  ['/readyz', (options) => probe(options, findNotReady)],
  ['/healthz', answerHealth],
  ['/status', answerStatus],
  ['/metrics', answerMetrics],
])

export function makeHttpRoutes(options: HttpRoutesOptions): HttpHandler {
  return async (request) => route(request, options)
}

function route(request: HttpRequest, options: HttpRoutesOptions): HttpResponse {
  const found = ROUTES.get(request.path)
  if (found === undefined) {
    return problemResponse(404, 'Not Found', `${request.path} not found; / lists the endpoints`)
  }
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    const refused = problemResponse(405, 'Method Not Allowed', `${request.path} takes GET and HEAD`)
    return { ...refused, headers: { ...refused.headers, allow: 'GET, HEAD' } }
  }
  return found(options, request)
}

function answerStatus({ node }: HttpRoutesOptions): HttpResponse {
  const status = node()?.status()
  if (status === undefined) return problemResponse(503, 'Service Unavailable', 'the node is starting')
  return json(200, status)
}

function answerHealth(options: HttpRoutesOptions, { query, headers }: HttpRequest): HttpResponse {
  const wantsJson =
    query.get('format') === 'json' || headers.get('accept')?.includes('application/json') === true
  if (!wantsJson) return probe(options, findUnhealthy)
  const parts = options.node()?.health()
  if (parts === undefined) return json(503, { state: 'starting', parts: [] })
  const isHealthy = parts.every(({ state }) => state === 'healthy')
  return json(isHealthy ? 200 : 503, { state: isHealthy ? 'healthy' : 'unhealthy', parts })
}

function answerMetrics({ node, processMetrics }: HttpRoutesOptions): HttpResponse {
  const metrics = node()?.metrics() ?? processMetrics()
  return {
    status: 200,
    headers: { 'content-type': 'text/plain; version=0.0.4' },
    body: renderMetrics(metrics),
  }
}

function probe({ node }: HttpRoutesOptions, find: (status: NodeStatus) => readonly string[]): HttpResponse {
  const status = node()?.status()
  const reasons = status === undefined ? ['the node is starting'] : find(status)
  return reasons.length === 0 ? text(200, 'ok\n') : text(503, `${reasons.join('\n')}\n`)
}

/** Reasons, in words; none when the node is ready. */
export function findNotReady(status: NodeStatus): readonly string[] {
  const reasons: string[] = []
  const self = status.nodes.find(({ id }) => id === status.nodeId)
  if (self === undefined) reasons.push('the node has not loaded its identity yet')
  else if (self.state !== 'serving') reasons.push(`the node is ${self.state}`)
  const local = status.groups.filter((group) => group.local !== null)
  for (const { gid, leader, local: replica } of local) {
    if (leader === null) reasons.push(`group ${gid} has no leader`)
    if (replica !== null && replica.applyLag > READY_APPLY_LAG_MAX) {
      reasons.push(`group ${gid} has ${replica.applyLag} committed entries still to apply`)
    }
  }
  return reasons
}

export function findUnhealthy(status: NodeStatus): readonly string[] {
  const reasons: string[] = []
  const { storage } = status
  if (storage.state !== 'healthy')
    reasons.push(`storage is ${storage.state}: ${storage.reason ?? 'no reason given'}`)
  for (const { gid, local } of status.groups) {
    if (local !== null && !local.healthy)
      reasons.push(`group ${gid} here: ${local.reason ?? 'no reason given'}`)
  }
  return reasons
}

function json(status: number, value: unknown): HttpResponse {
  return { status, headers: { 'content-type': 'application/json' }, body: `${JSON.stringify(value)}\n` }
}

function text(status: number, body: string): HttpResponse {
  return { status, headers: { 'content-type': 'text/plain; charset=utf-8' }, body }
}
