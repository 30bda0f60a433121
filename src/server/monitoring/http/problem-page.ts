/** Shows an error of the dashboard or the data browser as a page if a browser has navigated to it. Other clients get JSON. */
import type { HttpRequest, HttpResponse } from '../../../env/http.ts'
import { DASHBOARD_PATH } from './dashboard-routes.ts'
import { DATA_PATH } from './data-routes.ts'

export function asPageForBrowser({ path, headers }: HttpRequest, response: HttpResponse): HttpResponse {
  const isProblem = response.headers['content-type'] === 'application/problem+json'
  if (!isProblem || headers.get('accept')?.includes('text/html') !== true) return response
  const { title, detail } = JSON.parse(response.body as string) as Record<'title' | 'detail', string>
  // The link is relative, so that it also works behind a proxy that adds a prefix.
  const root = `.${'/..'.repeat(path.split('/').length - 2)}`
  const offersData = response.status === 403 && `${path}/`.startsWith(DASHBOARD_PATH)
  const body = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Holdfast: ${escapeHtml(title)}</title>
<h1>${escapeHtml(title)}</h1>
<p>${escapeHtml(detail)}</p>
${offersData ? `<p><a href="${root}${DATA_PATH}">Browse data</a></p>` : ''}
`
  const pageHeaders = {
    'content-type': 'text/html; charset=utf-8',
    'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  }
  return { ...response, headers: { ...response.headers, ...pageHeaders }, body }
}

function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`)
}
