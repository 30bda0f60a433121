/**
 * Keeps other web sites from reading data through a visitor's browser.
 *
 * The node refuses cross-origin requests. DNS rebinding makes a site's requests same-origin, but they name the site in `Host` and
 * carry none of the visitor's credentials. A node without a password therefore accepts only `Host` values that no other site can
 * control.
 */
import { type HttpRequest, type HttpResponse, problemResponse } from '../../../env/http.ts'

/** Returns null if the request may receive data. `hosts` are the node's configured host names. */
export function refuseOtherSites(
  { headers }: HttpRequest,
  requiresLogin: boolean,
  hosts: readonly string[],
): HttpResponse | null {
  if (isCrossOrigin(headers))
    return problemResponse(403, 'Forbidden', 'the node refuses requests from other web sites')
  if (requiresLogin || isOwnHost(headers.get('host') ?? '', hosts)) return null
  return problemResponse(
    403,
    'Forbidden',
    'a node without a password shows data only at its IP address, localhost or its advertise-host; use one of these, or set a password',
  )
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
