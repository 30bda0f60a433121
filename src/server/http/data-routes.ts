/**
 * Everything under `/data`: the dashboard's data browser. Any user may open it, and each request has that user's privileges.
 *
 * Other web sites must not read data through a visitor's browser. The API refuses cross-origin requests. DNS rebinding
 * makes a site's requests same-origin, but they name the site in `Host` and carry none of the visitor's credentials. A node
 * without a password therefore accepts only `Host` values that no other site can control.
 */
import type { Principal } from '../../auth/access.ts'
import { type HttpRequest, type HttpResponse, problemResponse } from '../../env/http.ts'
import type { Admission } from './dashboard-login.ts'
import { answerAsset, type DashboardRoutesOptions, redirectTo } from './dashboard-routes.ts'

export const DATA_PATH = '/data/'
const API_PATH = `${DATA_PATH}api/`

export type DataHandler = (name: string, request: HttpRequest, principal: Principal) => Promise<HttpResponse>

export type DataRoutesOptions = {
  /** Null while the node starts. */
  readonly handler: () => DataHandler | null
  /** The node's configured host names. */
  readonly hosts: readonly string[]
}

export async function answerData(
  { data, dashboard }: { readonly data: DataRoutesOptions; readonly dashboard: DashboardRoutesOptions },
  request: HttpRequest,
  { principal, requiresLogin }: Admission,
): Promise<HttpResponse> {
  const { path, headers } = request
  if (!path.startsWith(DATA_PATH)) return redirectTo(DATA_PATH)
  if (!path.startsWith(API_PATH)) return answerAsset(dashboard, path.slice(DATA_PATH.length) || 'data.html')
  if (isCrossOrigin(headers))
    return problemResponse(403, 'Forbidden', 'the data browser refuses requests from other web sites')
  if (!requiresLogin && !isOwnHost(headers.get('host') ?? '', data.hosts))
    return problemResponse(
      403,
      'Forbidden',
      'a node without a password shows data only at its IP address, localhost or its advertise-host; use one of these, or set a password',
    )
  const handler = data.handler()
  if (handler === null || principal === null)
    return problemResponse(503, 'Service Unavailable', 'the node is starting')
  const response = await handler(path.slice(API_PATH.length), request, principal)
  return { ...response, headers: { ...response.headers, 'cross-origin-resource-policy': 'same-origin' } }
}

/** Browsers send `Sec-Fetch-Site` only to HTTPS and loopback addresses, and omit `Origin` from a same-origin GET. */
function isCrossOrigin(headers: HttpRequest['headers']): boolean {
  const [site = 'none', origin] = [headers.get('sec-fetch-site'), headers.get('origin')]
  if (site !== 'none' && site !== 'same-origin') return true
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== headers.get('host')
}

function isOwnHost(header: string, hosts: readonly string[]): boolean {
  const name = header.toLowerCase().replace(/:\d*$/, '')
  const isAddress = /^(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])$/.test(name)
  return isAddress || name === 'localhost' || hosts.some((host) => host.toLowerCase() === name)
}
