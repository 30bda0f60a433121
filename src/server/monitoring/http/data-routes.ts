/** Everything under `/data`: the dashboard's data browser. Any user may open it, and each request has that user's privileges. */

import { type HttpRequest, type HttpResponse, problemResponse } from '../../../env/http.ts'
import type { Principal } from '../../../state/auth/access.ts'
import type { Admission } from './dashboard-login.ts'
import { answerAsset, type DashboardRoutesOptions, redirectTo } from './dashboard-routes.ts'
import { refuseOtherSites } from './other-sites.ts'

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
  const { path } = request
  if (!path.startsWith(DATA_PATH)) return redirectTo(DATA_PATH)
  if (!path.startsWith(API_PATH)) return answerAsset(dashboard, path.slice(DATA_PATH.length) || 'data.html')
  const refusal = refuseOtherSites(request, requiresLogin, data.hosts)
  if (refusal !== null) return refusal
  const handler = data.handler()
  if (handler === null || principal === null)
    return problemResponse(503, 'Service Unavailable', 'the node is starting')
  const response = await handler(path.slice(API_PATH.length), request, principal)
  return { ...response, headers: { ...response.headers, 'cross-origin-resource-policy': 'same-origin' } }
}
