/**
 * An in-memory test double of Google Cloud Storage: the part of the JSON API that our client uses, written from the
 * documentation. It does not prove that the real service behaves this way, but it checks our use of Google's client and
 * our handling of the replies. No real server can be installed for this service.
 *
 * It runs as a separate process so that a test can freeze it, and prints its port. It exchanges the subject token of
 * external credentials for an identical access token, and accepts only the token set in its environment.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

type Stored = {
  readonly bytes: Buffer
  readonly generation: number
  readonly updated: string
  readonly metadata: unknown
}
type Answer = { readonly status: number; readonly json?: unknown; readonly bytes?: Buffer }

const BUCKET = 'test-bucket'
const ACCESS_TOKEN = process.env['GOOGLE_DOUBLE_TOKEN'] ?? ''
const objects = new Map<string, Stored>()
let generations = Date.now() * 1_000

async function answer(request: IncomingMessage): Promise<Answer> {
  const body = await buffer(request)
  const url = new URL(request.url ?? '/', 'http://double')
  if (url.pathname === '/token') {
    const subject = new URLSearchParams(body.toString()).get('subject_token')
    const type = 'urn:ietf:params:oauth:token-type:access_token'
    return ok({ access_token: subject, issued_token_type: type, token_type: 'Bearer', expires_in: 3_600 })
  }
  if (request.headers.authorization !== `Bearer ${ACCESS_TOKEN}`)
    return refuse(401, 'authError', 'Invalid Credentials')
  const [, upload, bucket, name = ''] =
    /^(\/upload)?\/storage\/v1\/b\/([^/]+)\/o(?:\/([^/]+))?$/.exec(url.pathname) ?? []
  if (bucket !== BUCKET) return refuse(404, 'notFound', 'The specified bucket does not exist.')
  const key = decodeURIComponent(name)
  if (upload !== undefined) return insert(request, body, url.searchParams)
  if (request.method === 'GET' && key === '') return list(url.searchParams)
  const stored = objects.get(key)
  if (stored === undefined) return refuse(404, 'notFound', `No such object: ${BUCKET}/${key}`)
  if (request.method === 'DELETE') {
    objects.delete(key)
    return { status: 204 }
  }
  return url.searchParams.get('alt') === 'media' ? media(stored, request) : ok(describe(key, stored))
}

/** The body has the object's metadata, then its content. */
function insert(request: IncomingMessage, body: Buffer, query: URLSearchParams): Answer {
  assert.equal(query.get('uploadType'), 'multipart')
  const boundary =
    /boundary="?([^";]+)/.exec(request.headers['content-type'] ?? '')?.[1] ?? assert.fail('no boundary')
  const [description, bytes] = splitParts(body, boundary)
  const { md5Hash, metadata } = JSON.parse(description.toString()) as { md5Hash?: string; metadata?: unknown }
  if (md5Hash !== undefined && md5Hash !== createHash('md5').update(bytes).digest('base64'))
    return refuse(400, 'invalid', 'Provided MD5 hash does not match.')
  return write(query.get('name') ?? '', bytes, metadata, query)
}

function splitParts(body: Buffer, boundary: string): readonly [Buffer, Buffer] {
  const contents: Buffer[] = []
  const marker = `--${boundary}`
  for (let at = body.indexOf(marker); ;) {
    const next = body.indexOf(`\r\n${marker}`, at + marker.length)
    if (next === -1) break
    contents.push(body.subarray(body.indexOf('\r\n\r\n', at) + 4, next))
    at = next + 2
  }
  assert.equal(contents.length, 2, 'an upload has two parts')
  return [contents[0] as Buffer, contents[1] as Buffer]
}

function write(key: string, bytes: Buffer, metadata: unknown, query: URLSearchParams): Answer {
  const expected = query.get('ifGenerationMatch')
  if (expected !== null && Number(expected) !== (objects.get(key)?.generation ?? 0))
    return refuse(412, 'conditionNotMet', 'At least one of the pre-conditions you specified did not hold.')
  const stored = { bytes, generation: ++generations, updated: new Date().toISOString(), metadata }
  objects.set(key, stored)
  return ok(describe(key, stored))
}

function list(query: URLSearchParams): Answer {
  const from = query.get('pageToken') ?? query.get('startOffset') ?? ''
  const names = [...objects.keys()]
    .filter((name) => name.startsWith(query.get('prefix') ?? '') && name >= from)
    .sort()
  const count = Number(query.get('maxResults') ?? 1_000)
  const items = names.slice(0, count).map((name) => describe(name, objects.get(name) as Stored))
  return ok({ kind: 'storage#objects', items, nextPageToken: names[count] })
}

function media({ bytes }: Stored, request: IncomingMessage): Answer {
  const [, from, to] = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range ?? '') ?? []
  if (from === undefined) return { status: 200, bytes }
  if (Number(from) >= bytes.length)
    return refuse(416, 'requestedRangeNotSatisfiable', 'Request range not satisfiable')
  return { status: 206, bytes: bytes.subarray(Number(from), to === '' ? undefined : Number(to) + 1) }
}

function describe(name: string, { bytes, generation, updated, metadata }: Stored): object {
  return {
    name,
    bucket: BUCKET,
    size: String(bytes.length),
    generation: String(generation),
    updated,
    metadata,
  }
}

function ok(json: unknown): Answer {
  return { status: 200, json }
}

function refuse(code: number, reason: string, message: string): Answer {
  return { status: code, json: { error: { code, message, errors: [{ message, domain: 'global', reason }] } } }
}

async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { status, json, bytes } = await answer(request)
  if (json !== undefined) response.setHeader('Content-Type', 'application/json')
  const body = bytes ?? (json === undefined ? Buffer.alloc(0) : Buffer.from(JSON.stringify(json)))
  response.setHeader('Content-Length', body.length)
  response.writeHead(status).end(body)
}

const server = createServer((request, response) => {
  respond(request, response).catch((error: unknown) => {
    console.error(error)
    response.destroy()
  })
})
server.listen(0, '127.0.0.1', () => console.log((server.address() as AddressInfo).port))
