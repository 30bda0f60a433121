/** A GET request to the HTTP port of a node. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { describeFailure, type TlsSettings, tlsOptions } from '../client/tls-socket.ts'
import { type Address, isUnixSocket } from '../env/network.ts'
import { showAddress } from '../runtime/options/value-kinds.ts'

export type HttpTarget = { readonly address: Address; readonly tls?: TlsSettings | undefined }
type Reply = { readonly status: number; readonly date: string; readonly body: string }

export function urlOf({ address, tls }: HttpTarget, path: string): string {
  if (isUnixSocket(address)) return address.host
  return `${tls === undefined ? 'http' : 'https'}://${showAddress(address)}${path}`
}

/**
 * Follows no redirects. The reason for a failed connection is the `cause` of the error. It uses `node:http`, because `fetch`
 * has no option for a Unix socket, a CA or a client certificate.
 */
export async function httpGet(target: HttpTarget, path: string, timeoutMs: number): Promise<Reply> {
  const signal = AbortSignal.timeout(timeoutMs)
  const { address, tls } = target
  const { get } = tls === undefined ? await import('node:http') : await import('node:https')
  try {
    const options = { signal, agent: false, ...(tls && tlsOptions(address.host, tls)) }
    const request = isUnixSocket(address)
      ? get({ ...options, socketPath: address.host, path })
      : get(urlOf(target, path), options)
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    // Ignore later request errors: they also fail the response stream, which reports them.
    request.on('error', () => {})
    return { status: response.statusCode ?? 0, date: response.headers.date ?? '', body: await text(response) }
  } catch (error) {
    signal.throwIfAborted()
    const reason = describeFailure(error as Error)
    throw new Error(reason, { cause: new Error(reason, { cause: error }) })
  }
}
