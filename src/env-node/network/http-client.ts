/**
 * Outgoing HTTP requests. They are rare, so each uses its own connection. `fetch` is avoided because its
 * first call blocks the event loop for about an election timeout.
 */
import type { ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import type { HttpClient } from '../../env/http.ts'
import { NetworkFault } from '../../env/network.ts'
import { request as requestPlain } from './http-module.ts'

type Request = (
  url: URL,
  options: RequestOptions,
  onResponse: (response: IncomingMessage) => void,
) => ClientRequest

export function createHttpClient(): HttpClient {
  return {
    post: async (url, body, timeoutMs) => {
      const target = new URL(url)
      // TLS is loaded only when it is needed.
      const request = target.protocol === 'https:' ? (await import('node:https')).request : requestPlain
      return post(request, target, body, timeoutMs)
    },
  }
}

function post(request: Request, url: URL, body: string, timeoutMs: number): Promise<number> {
  return new Promise((resolve, reject) => {
    const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) }
    const outgoing = request(url, { method: 'POST', headers, agent: false }, (response) => {
      clearTimeout(timer)
      resolve(response.statusCode ?? 0)
      response.destroy()
    })
    const fail = (errno: string, cause?: unknown): void => {
      clearTimeout(timer)
      // Report only the host, because the path and the query may contain a secret.
      reject(new NetworkFault(`POST to ${url.host}`, errno, cause))
    }
    const timer = setTimeout(() => {
      fail('ETIMEDOUT')
      outgoing.destroy()
    }, timeoutMs)
    outgoing.on('error', (error: NodeJS.ErrnoException) => fail(error.code ?? 'ECONNABORTED', error))
    outgoing.end(body)
  })
}
