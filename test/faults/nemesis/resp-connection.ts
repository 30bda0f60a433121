/**
 * A minimal Redis client without retries, reconnects or an offline queue. A command either gets a reply, or loses its
 * connection and has an unknown outcome. Both are reported immediately, so measurements reflect the server.
 */
import assert from 'node:assert/strict'
import { createConnection, type Socket } from 'node:net'
import { isError, parseReply, type WireReply } from '../../compatibility/differential/resp-reply.ts'
import { encodeRequest } from '../../compatibility/differential/resp-request.ts'
import type { Endpoint } from './node-process.ts'

export type ReplyValue = string | number | null | readonly ReplyValue[]

/** An error reply. Its text determines whether the command was applied. */
export class ReplyError extends Error {}
/** No reply arrived, so the command's outcome is unknown. */
export class ConnectionLost extends Error {}

export interface TestConnection {
  readonly isOpen: boolean
  call(...words: readonly string[]): Promise<ReplyValue>
  close(): void
}

export type Connect = (endpoint: Endpoint) => Promise<TestConnection>

type Waiter = {
  readonly resolve: (value: ReplyValue) => void
  readonly reject: (error: Error) => void
}

export const connectResp: Connect = ({ host, port }) =>
  new Promise((resolve, reject) => {
    const socket = createConnection({ host, port, noDelay: true })
    socket.once('error', reject)
    socket.once('connect', () => {
      socket.off('error', reject)
      resolve(new RespConnection(socket))
    })
  })

class RespConnection implements TestConnection {
  readonly #socket: Socket
  #waiters: Waiter[] = []
  #text = ''
  #why = 'closed'
  isOpen = true

  constructor(socket: Socket) {
    this.#socket = socket
    socket.setEncoding('latin1')
    socket.on('data', (chunk: string) => this.#onData(chunk))
    socket.on('error', (error) => {
      this.#why = error.message
    })
    // Once the server has closed its side, no reply can arrive.
    socket.on('end', () => this.#end())
    socket.on('close', () => this.#end())
  }

  call(...words: readonly string[]): Promise<ReplyValue> {
    if (!this.isOpen) return Promise.reject(new ConnectionLost(this.#why))
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject })
      this.#socket.write(encodeRequest(words), 'latin1')
    })
  }

  close(): void {
    this.#why = 'closed here'
    this.#socket.destroy()
    this.#end()
  }

  #onData(chunk: string): void {
    this.#text = this.#text === '' ? chunk : this.#text + chunk
    let at = 0
    for (;;) {
      const parsed = parseReply(this.#text, at)
      if (parsed === null) break
      at = parsed.end
      const waiter = this.#waiters.shift()
      assert(waiter !== undefined, 'received a reply with no request pending')
      if (isError(parsed.reply)) waiter.reject(toError(parsed.reply))
      else waiter.resolve(toValue(parsed.reply))
    }
    if (at > 0) this.#text = this.#text.slice(at)
  }

  #end(): void {
    if (!this.isOpen) return
    this.isOpen = false
    const waiters = this.#waiters
    this.#waiters = []
    for (const waiter of waiters) waiter.reject(new ConnectionLost(this.#why))
    this.#socket.destroy()
  }
}

/** Throws on an error nested in an array, and on a RESP3 type. */
function toValue(reply: WireReply): ReplyValue {
  assert('+-:$*'.includes(reply.type), `not a RESP2 reply: ${reply.type}`)
  if ('members' in reply) return reply.members.map(toValue)
  if (isError(reply)) throw toError(reply)
  return reply.type === ':' ? Number(reply.text) : reply.text
}

function toError(reply: WireReply): ReplyError {
  assert('text' in reply && reply.text !== null)
  return new ReplyError(reply.text)
}
