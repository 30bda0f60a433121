/** Sends raw bytes to a server and collects its output, for input that no client library would send. */
import { Buffer } from 'node:buffer'
import { createConnection } from 'node:net'
import type { ByteString } from '../../../src/base/bytes.ts'
import type { Endpoint } from './redis-server.ts'

export type Exchange = { readonly received: ByteString; readonly isClosed: boolean }

/** The timeout for a server to reply or close. */
const TIMEOUT_MS = 5000

/**
 * Sends `bytes` and then a PING-like `probe`, and collects the output until the probe's reply arrives or the server
 * closes, so no test has to wait for a timeout. The probe's reply is not returned. `first` is a request that is sent
 * and answered before `bytes`.
 */
export function exchange(
  endpoint: Endpoint,
  bytes: ByteString,
  probe: Probe | null,
  first: ByteString = '',
): Promise<Exchange> {
  return converse(endpoint, bytes + (probe?.request ?? ''), probe, first)
}

/** Sends `bytes`, half-closes, and returns the output until the server closes. */
export async function exchangeAndClose(endpoint: Endpoint, bytes: ByteString): Promise<ByteString> {
  return (await converse(endpoint, bytes, 'hang up')).received
}

function converse(
  endpoint: Endpoint,
  bytes: ByteString,
  probe: Probe | 'hang up' | null,
  first: ByteString = '',
): Promise<Exchange> {
  return new Promise((resolve, reject) => {
    const socket = createConnection(endpoint.port, endpoint.host)
    let received = ''
    const finish = (isClosed: boolean): void => {
      clearTimeout(timer)
      socket.destroy()
      resolve({ received, isClosed })
    }
    const timer = setTimeout(() => {
      socket.destroy()
      reject(
        new Error(`no answer to ${JSON.stringify(bytes.slice(0, 200))}; so far ${JSON.stringify(received)}`),
      )
    }, TIMEOUT_MS)
    socket.once(first === '' ? 'connect' : 'data', () => {
      socket.write(Buffer.from(bytes, 'latin1'))
      if (probe === 'hang up') socket.end()
    })
    if (first !== '') socket.write(Buffer.from(first, 'latin1'))
    socket.on('data', (chunk) => {
      received += chunk.toString('latin1')
      if (probe === null || probe === 'hang up' || !received.endsWith(probe.reply)) return
      received = received.slice(0, -probe.reply.length)
      finish(false)
    })
    socket.on('close', () => finish(true))
    // A server that closes with bytes unread resets the connection; `close` follows.
    socket.on('error', () => {})
  })
}

export type Probe = { readonly request: ByteString; readonly reply: ByteString }

/** Works before authentication too, and has a distinctive reply. */
export const PROBE: Probe = {
  request: '*2\r\n$14\r\nprobe-7f3a91c2\r\n$1\r\nx\r\n',
  reply: "-ERR unknown command 'probe-7f3a91c2', with args beginning with: 'x' \r\n",
}
