/** Everything under `/dashboard`. The content security policy allows only the node's own scripts, styles and requests. */
import { createHash } from 'node:crypto'
import type { DashboardState } from '../../../dashboard/state.ts'
import { type HttpRequest, type HttpResponse, problemResponse } from '../../../env/http.ts'
import { visibleActivity } from '../../tables/activity/cluster-activity.ts'
import type { Admission } from './dashboard-login.ts'
import { refuseOtherSites } from './other-sites.ts'

export const DASHBOARD_PATH = '/dashboard/'

export type Asset = { readonly contentType: string; readonly body: string }

export type DashboardRoutesOptions = {
  /** Null while the node starts. */
  readonly state: () => Promise<DashboardState> | null
  /** The static files, by path below `DASHBOARD_PATH`. The page itself is `index.html`. */
  readonly assets: () => Promise<ReadonlyMap<string, Asset>>
}

/** Relative, so that it also works behind a proxy that adds a prefix. */
export function redirectTo(directory: string): HttpResponse {
  return { status: 302, headers: { location: `.${directory}` }, body: '' }
}

export async function answerDashboard(
  options: DashboardRoutesOptions,
  request: HttpRequest,
  { principal, requiresLogin }: Admission,
  hosts: readonly string[],
): Promise<HttpResponse> {
  const { path } = request
  if (!path.startsWith(DASHBOARD_PATH)) return redirectTo(DASHBOARD_PATH)
  const name = path.slice(DASHBOARD_PATH.length) || 'index.html'
  if (name === 'state') {
    const refusal = refuseOtherSites(request, requiresLogin, hosts)
    if (refusal !== null) return refusal
    const state = await options.state()
    if (state === null) return problemResponse(503, 'Service Unavailable', 'the node is starting')
    const body = JSON.stringify({ ...state, activity: visibleActivity(state.activity, principal) })
    return { status: 200, headers: { 'content-type': 'application/json' }, body }
  }
  return answerAsset(options, name)
}

export async function answerAsset(options: DashboardRoutesOptions, name: string): Promise<HttpResponse> {
  const asset = (await options.assets()).get(name)
  if (asset === undefined) return problemResponse(404, 'Not Found', `${name} not found`)
  const policy = name.endsWith('.html') ? { 'content-security-policy': policyFor(asset.body) } : {}
  return { status: 200, headers: { 'content-type': asset.contentType, ...policy }, body: asset.body }
}

/** An import map must be inline, so the policy allows it by its hash. */
function policyFor(page: string): string {
  const importMap = /<script type="importmap">(.*?)<\/script>/s.exec(page)?.[1] ?? ''
  return [
    "default-src 'none'",
    `script-src 'self' 'sha256-${sha256(importMap).toString('base64')}'`,
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ')
}

function sha256(data: string): Buffer {
  return createHash('sha256').update(data).digest()
}
