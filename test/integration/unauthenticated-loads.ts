/** Bounded loads of clients without credentials, for each protocol of a test's own node. */
import type { ClientHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import type { Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { httpHead, type LimitedNode, messagePrefix, openCall, REST_PATH } from './limited-node.ts'

export type LoadKind = 'idle' | 'slow' | 'oversized'
type Protocol = (typeof PROTOCOLS)[number]

const PROTOCOLS = ['redis', 'grpc', 'rest', 'http'] as const
const MIB = 1024 * 1024
const DECLARED_BYTES = 60 * MIB
const BLOCK = Buffer.alloc(64 * 1024, 'x')
const STREAMS = 8
/** The load per protocol: `BATCH` new connections and then a pause, which gives at most 400 connections per second. */
const BATCH = 10
const BATCH_PAUSE_MS = 25
const TRICKLE_MS = 500

/** Incomplete requests whose size is just below the node's limit. */
const SLOW_REQUESTS = {
  redis: `*6\r\n${`$12000\r\n${'x'.repeat(12_000)}\r\n`.repeat(5)}$1000\r\n`,
  rest: `POST ${REST_PATH} HTTP/1.1\r\nhost: a\r\npadding: ${'x'.repeat(15_000)}`,
  http: `GET /metrics HTTP/1.1\r\nhost: a\r\npadding: ${'x'.repeat(15_000)}`,
}
const OVERSIZED_REQUESTS = {
  redis: `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${DECLARED_BYTES}\r\n`,
  rest: httpHead('POST', REST_PATH, { 'content-length': String(DECLARED_BYTES) }),
  http: httpHead('POST', '/status', { 'content-length': String(DECLARED_BYTES) }),
}

/** Load from unauthenticated connections, which stay open until the node closes them or `close` is called. */
export class UnauthenticatedLoad {
  readonly #node: LimitedNode
  readonly #connections: (Socket | ClientHttp2Session)[] = []
  readonly #slow = new Set<Writable>()
  readonly #trickle = setInterval(() => {
    for (const stream of this.#slow) if (!stream.writable || !stream.write('x')) this.#slow.delete(stream)
  }, TRICKLE_MS)

  constructor(node: LimitedNode) {
    this.#node = node
  }

  /** Opens `count` connections for each protocol. */
  async add(kind: LoadKind, count: number): Promise<void> {
    await Promise.all(
      PROTOCOLS.map(async (protocol) => {
        for (let opened = 0; opened < count; opened += BATCH) {
          await Promise.all(Array.from({ length: BATCH }, () => this.#open(kind, protocol)))
          await sleep(BATCH_PAUSE_MS)
        }
      }),
    )
  }

  close(): void {
    clearInterval(this.#trickle)
    for (const connection of this.#connections) connection.destroy()
  }

  async #open(kind: LoadKind, protocol: Protocol): Promise<void> {
    if (protocol === 'grpc') return this.#openGrpc(kind)
    const socket = this.#node.socket(protocol === 'rest' ? 'milvus' : protocol).resume()
    this.#connections.push(socket)
    await untilOrClosed(socket, 'encrypted' in socket ? 'secureConnect' : 'connect')
    if (kind === 'idle') return
    socket.write((kind === 'slow' ? SLOW_REQUESTS : OVERSIZED_REQUESTS)[protocol])
    if (kind === 'slow') this.#slow.add(socket)
    else await sendBody(socket)
  }

  async #openGrpc(kind: LoadKind): Promise<void> {
    const session = this.#node.session()
    this.#connections.push(session)
    await untilOrClosed(session, 'remoteSettings')
    if (kind === 'idle' || session.closed || session.destroyed) return
    // A slow client never accepts a reply, so its calls stay open.
    if (kind === 'slow') session.settings({ initialWindowSize: 0 })
    const calls = Array.from({ length: STREAMS }, () => openCall(session, {}, 'Insert').resume())
    for (const call of calls) call.write(messagePrefix(DECLARED_BYTES))
    if (kind === 'oversized') await Promise.all(calls.map(sendBody))
    else for (const call of calls) this.#slow.add(call)
  }
}

/** Sends the declared bytes as fast as the node takes them, or until it closes the stream. */
async function sendBody(stream: Writable): Promise<void> {
  for (let sent = 0; sent < DECLARED_BYTES && stream.writable; sent += BLOCK.length)
    if (!stream.write(BLOCK)) await untilOrClosed(stream, 'drain')
}

function untilOrClosed(emitter: NodeJS.EventEmitter, event: string): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      emitter.off(event, finish).off('close', finish)
      resolve()
    }
    emitter.on(event, finish).on('close', finish)
  })
}
