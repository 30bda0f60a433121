/** A real node for the tests of docs/reference/limits.md, with or without TLS, and raw connections to it. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { type ClientHttp2Session, type ClientHttp2Stream, connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls, createSecureContext } from 'node:tls'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { CA, CA_FILE, createSecret, pairOf } from '../support/certificates/client-tls.ts'
import {
  type HoldfastProcess,
  readEndpointsJson,
  type SpawnOptions,
  startNodeProcess,
  temporaryDirectory,
} from './holdfast-process.ts'

export const PASSWORD = 'secret'
export const REST_PATH = '/v2/vectordb/collections/list'
export const REST_LOGIN = { authorization: `Bearer root:${PASSWORD}` }
export const GRPC_LOGIN = { authorization: btoa(`root:${PASSWORD}`) }
export const HTTP_LOGIN = { authorization: `Basic ${btoa(`root:${PASSWORD}`)}` }

const host = '127.0.0.1'
/** A generous timeout that only a hung test reaches. */
const TIMEOUT_MS = 60_000
const secureContext = createSecureContext({ ca: CA })

type Port = 'redis' | 'milvus' | 'http' | 'peer' | 'eraft'
type Headers = Readonly<Record<string, string>>
type NodeOptions = SpawnOptions & { readonly hasTls?: boolean; readonly hasPassword?: boolean }

export async function startLimitedNode(
  t: TestContext,
  flags: readonly string[],
  { hasTls = false, hasPassword = true, ...options }: NodeOptions = {},
): Promise<LimitedNode> {
  const directory = await temporaryDirectory(t)
  const data = join(directory, 'data')
  const tls = hasTls ? ['--client-tls-dir', await createSecret(join(directory, 'tls'), pairOf('server'))] : []
  const password = hasPassword ? ['--password', PASSWORD] : []
  const process = await startNodeProcess(t, data, [...tls, ...password, ...flags], options)
  const endpoints = await readEndpointsJson(data)
  return new LimitedNode(process, (name) => endpoints[name]?.port ?? assert.fail(`no ${name} port`), hasTls)
}

export class LimitedNode {
  readonly process: HoldfastProcess
  readonly port: (name: Port) => number
  readonly #hasTls: boolean

  constructor(process: HoldfastProcess, port: (name: Port) => number, hasTls: boolean) {
    this.process = process
    this.port = port
    this.#hasTls = hasTls
  }

  /** Errors are ignored, because a refused connection may be reset. */
  socket(name: Port, protocol: 'http/1.1' | 'h2' = 'http/1.1'): Socket {
    const address = { host, port: this.port(name) }
    const socket =
      this.#hasTls && name !== 'peer'
        ? connectTls({ ...address, secureContext, ALPNProtocols: name === 'redis' ? [] : [protocol] })
        : connect(address)
    return socket.on('error', () => {})
  }

  session(name: 'milvus' | 'eraft' = 'milvus'): ClientHttp2Session {
    const createConnection = (): Socket => this.socket(name, 'h2')
    return connectHttp2(`http://${host}`, { createConnection }).on('error', () => {})
  }

  /** Never reconnects, so a dropped connection fails its commands. */
  redis(): Redis {
    const tls = this.#hasTls ? { tls: { secureContext } } : {}
    const options = { host, port: this.port('redis'), password: PASSWORD, connectTimeout: TIMEOUT_MS }
    return new Redis({ ...options, ...tls, retryStrategy: null })
  }

  /** Never retries a call. */
  milvus(): MilvusClient {
    return new MilvusClient({
      address: `${host}:${this.port('milvus')}`,
      token: `root:${PASSWORD}`,
      ...(this.#hasTls && { tls: { serverName: 'localhost', rootCertPath: CA_FILE } }),
      maxRetries: 0,
      timeout: TIMEOUT_MS,
      logLevel: 'error',
    })
  }

  /** One request on a new connection; a POST if it has a body. */
  async fetch(
    name: 'milvus' | 'http',
    path: string,
    headers: Headers = {},
    body?: string,
  ): Promise<{ readonly status: number | undefined; readonly body: string }> {
    const method = body === undefined ? 'GET' : 'POST'
    const sent = request({ path, method, headers, createConnection: () => this.socket(name) })
    const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage]
    return { status: response.statusCode, body: await text(response) }
  }

  /** The samples of `/metrics` by name and labels. */
  async metrics(): Promise<ReadonlyMap<string, number>> {
    const { body } = await this.fetch('http', '/metrics')
    return new Map(
      Array.from(body.matchAll(/^(\w\S*) (\S+)$/gm), ([, key = '', value]) => [key, Number(value)]),
    )
  }

  async refusals(port: Port, limit: string): Promise<number> {
    const key = `holdfast_listener_refusals_total{port="${port}",limit="${limit}"}`
    return (await this.metrics()).get(key) ?? assert.fail(`no sample ${key}`)
  }

  async untilMetric(key: string, accepts: (value: number) => boolean): Promise<void> {
    for (const deadline = Date.now() + TIMEOUT_MS; ; await sleep(20)) {
      const value = (await this.metrics()).get(key) ?? assert.fail(`no sample ${key}`)
      if (accepts(value)) return
      assert(Date.now() < deadline, `${key} stays at ${value}`)
    }
  }

  untilConnections(port: Port, state: 'authenticated' | 'unauthenticated', count: number): Promise<void> {
    const key = `holdfast_listener_connections{port="${port}",state="${state}"}`
    return this.untilMetric(key, (value) => value === count)
  }

  /**
   * Waits until the node has released all connection slots and client memory, except for the connection that polls the
   * metrics.
   */
  async untilReleased(): Promise<void> {
    for (const port of ['redis', 'milvus', 'eraft', 'http', 'peer'] as const) {
      await this.untilConnections(port, 'authenticated', 0)
      await this.untilConnections(port, 'unauthenticated', port === 'http' ? 1 : 0)
    }
    await this.untilMetric('holdfast_client_memory_bytes', (bytes) => bytes < 128 * 1024)
  }
}

export function httpHead(method: string, path: string, headers: Headers = {}): string {
  const lines = Object.entries({ host, ...headers }).map(([name, value]) => `${name}: ${value}\r\n`)
  return `${method} ${path} HTTP/1.1\r\n${lines.join('')}\r\n`
}

/** Starts a call and sends no message. */
export function openCall(
  session: ClientHttp2Session,
  headers: Headers = {},
  method: string = 'GetVersion',
): ClientHttp2Stream {
  const path = `/milvus.proto.milvus.MilvusService/${method}`
  return session
    .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers })
    .on('error', () => {})
}

/** The five bytes before a gRPC message. */
export function messagePrefix(length: number, isCompressed: boolean = false): Buffer {
  const prefix = Buffer.of(Number(isCompressed), 0, 0, 0, 0)
  prefix.writeUInt32BE(length, 1)
  return prefix
}
