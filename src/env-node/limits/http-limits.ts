/** Applies the limits to the connections and requests of an HTTP/1.1 server: the HTTP port, and REST on the Milvus port. */
import assert from 'node:assert/strict'
import type { IncomingMessage, RequestListener } from 'node:http'
import type { Socket } from 'node:net'
import type { LimitName } from '../../env/network.ts'
import { STATUS_CODES } from '../network/http-module.ts'
import { type ConnectionSlot, RequestCharge } from './connection-slot.ts'
import { OVERHEAD_BYTES, UNAUTHENTICATED_PIPELINE_MAX } from './limit-settings.ts'

/** `charges` holds the memory charge of each open request. */
type HttpConnection = { readonly slot: ConnectionSlot; readonly charges: Set<RequestCharge> }

const connections = new WeakMap<Socket, HttpConnection>()
const charges = new WeakMap<IncomingMessage, RequestCharge>()

const PARSER_LIMITS: Readonly<Record<string, readonly [status: number, limit: LimitName]>> = {
  HPE_HEADER_OVERFLOW: [431, 'header-size'],
  ERR_HTTP_REQUEST_TIMEOUT: [408, 'handshake-timeout'],
}

/** Call before the server gets the socket. */
export function limitHttpConnection(socket: Socket, slot: ConnectionSlot): void {
  const connection = { slot, charges: new Set<RequestCharge>() }
  connections.set(socket, connection)
  // Release all charges here, because a queued response to a pipelined request emits no event when the connection closes.
  socket.once('close', () => {
    for (const charge of connection.charges) charge.release()
  })
  slot.attach({
    close: (message) => {
      // Send the 503 only if no request is open. Otherwise the client would mistake it for the response to a request that may
      // have been executed.
      if (connection.charges.size === 0 && socket.writable) socket.write(rawResponse(503, message))
      socket.destroy()
    },
  })
  slot.addOverhead('http1')
}

/** Wraps the server's request listener. */
export function limitHttpRequests(listener: RequestListener): RequestListener {
  return (incoming, outgoing) => {
    const connection = connections.get(incoming.socket) ?? assert.fail('the connection has no slot')
    const { slot } = connection
    if (!slot.isAuthenticated && connection.charges.size >= UNAUTHENTICATED_PIPELINE_MAX)
      slot.refuse('unauthenticated-pipeline')
    // The HTTP parser still emits the remaining requests of its current chunk after the connection has closed. Ignore them.
    if (slot.isClosed) return
    const charge = new RequestCharge(slot)
    charges.set(incoming, charge)
    connection.charges.add(charge)
    outgoing.once('close', () => {
      connection.charges.delete(charge)
      charge.release()
    })
    charge.set(OVERHEAD_BYTES.request, null)
    listener(incoming, outgoing)
  }
}

export function chargeOf(incoming: IncomingMessage): RequestCharge {
  return charges.get(incoming) ?? assert.fail('the request has no memory charge')
}

/** Charges a response to the memory budget until the client has read it. */
export function chargeResponse(incoming: IncomingMessage, bytes: number): void {
  chargeOf(incoming).respond(bytes, () => incoming.socket.destroy())
}

/** The server's `clientError` listener. */
export function refuseMalformed(error: NodeJS.ErrnoException, socket: Socket): void {
  if (!socket.writable || error.code === 'ECONNRESET') return void socket.destroy()
  const [status, limit] = PARSER_LIMITS[error.code ?? ''] ?? [400, null]
  const message = limit === null ? '' : (connections.get(socket)?.slot.report(limit) ?? '')
  socket.end(rawResponse(status, message), () => socket.destroy())
}

function rawResponse(status: number, message: string): string {
  const body = message === '' ? '' : `${message}\n`
  const headers = `connection: close\r\ncontent-type: text/plain\r\ncontent-length: ${body.length}`
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${body}`
}
