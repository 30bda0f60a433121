/** A real node with TLS on its client ports, and an HTTPS client for it. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { type RequestOptions, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { CA, createSecret, type Pair, pairOf } from '../support/certificates/client-tls.ts'
import {
  type HoldfastProcess,
  readEndpointsJson,
  type SpawnOptions,
  startNodeProcess,
  temporaryDirectory,
} from './holdfast-process.ts'

export const PASSWORD = 'secret'

export type TlsNode = Readonly<Record<'redis' | 'milvus' | 'http' | 'peer' | 'eraft', number>> & {
  readonly process: HoldfastProcess
  /** Has the subdirectories `data` and `tls`. */
  readonly directory: string
}

export async function startTlsNode(
  t: TestContext,
  words: readonly string[] = [],
  pair: Pair = pairOf('server'),
  options: SpawnOptions = {},
): Promise<TlsNode> {
  const directory = await temporaryDirectory(t)
  const [data, tls] = [join(directory, 'data'), await createSecret(join(directory, 'tls'), pair)]
  const process = await startNodeProcess(
    t,
    data,
    ['--client-tls-dir', tls, '--password', PASSWORD, ...words],
    options,
  )
  const { redis, milvus, http, peer, eraft } = await readEndpointsJson(data)
  assert(milvus !== null)
  const ports = { redis: redis.port, milvus: milvus.port, http: http.port, peer: peer.port }
  return { ...ports, eraft: eraft?.port ?? 0, process, directory }
}

/** A node that presents an expired certificate. */
export function startExpiredNode(t: TestContext): Promise<TlsNode> {
  const environment = { NODE_OPTIONS: `--import=${import.meta.resolve('./ignore-expiry.ts')}` }
  return startTlsNode(t, [], pairOf('expired'), { environment })
}

/** One request on a new connection; a POST if it has a body. */
export async function https(
  port: number,
  path: string,
  options: RequestOptions & { readonly ALPNProtocols?: string[] } = {},
  body?: object,
): Promise<{ readonly status: number | undefined; readonly body: string }> {
  const method = body === undefined ? 'GET' : 'POST'
  const headers = { authorization: `Bearer root:${PASSWORD}` }
  const sent = request({ host: '127.0.0.1', port, path, method, headers, ca: CA, agent: false, ...options })
  const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
  return { status: response.statusCode, body: await text(response) }
}
