/** The real cloud clients against a local server that misbehaves as proxies and older S3 servers do. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { OBJECT_BYTES_MAX } from '../../../src/env/object-store.ts'
import { INSTANCE_TOKEN, useMetadataStandIn } from './google-metadata.ts'
import { openForTest } from './open-for-test.ts'

Object.assign(process.env, {
  AWS_ACCESS_KEY_ID: 'test',
  AWS_SECRET_ACCESS_KEY: 'test',
  AWS_EC2_METADATA_DISABLED: 'true',
  AZURE_STORAGE_KEY: 'dGVzdA==',
})
await useMetadataStandIn()

async function storeOn(t: TestContext, url: string, listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}${url.startsWith('azure') ? '/test' : ''}`
  const store = await openForTest(`${url}endpoint=${endpoint}`, { attemptsMax: 2, firstPauseMs: 1 })
  t.after(() => store.close())
  return store
}

const FAULTS: Record<string, RequestListener> = {
  'a truncated reply': (_request, response) => {
    response.writeHead(200, { 'content-length': 100, 'content-type': 'application/xml', etag: '"1"' })
    response.write('<?xml version="1.0"?><Enumer', () => setTimeout(() => response.destroy(), 20))
  },
  'status 507': (_request, response) => response.writeHead(507).end(),
  'status 520 with an HTML page': (_request, response) =>
    response.writeHead(520, { 'content-type': 'text/html' }).end('<html><hr>origin error'),
}

const URLS = ['s3://bucket?', 'azure://bucket?account=test&', 'gs://bucket?']

for (const url of URLS)
  for (const [fault, listener] of Object.entries(FAULTS))
    for (const operation of ['get', 'list'] as const)
      test(`${url.split(':')[0]}: ${operation} is retried after ${fault}`, async (t) => {
        const store = await storeOn(t, url, listener)
        await assert.rejects(store[operation]('a'), { name: 'retriesExhausted', message: /2 attempts/ })
      })

for (const url of URLS)
  test(`${url.split(':')[0]}: an object too large for one read is rejected before it is downloaded`, async (t) => {
    const store = await storeOn(t, url, (_request, response) => {
      response.writeHead(200, { 'content-length': OBJECT_BYTES_MAX + 1, etag: '"1"' }).write('start')
    })
    await assert.rejects(store.get('a'), { name: 'valueOutOfRange' })
  })

test('s3: DeleteObjects carries the Content-MD5 of its body', async (t) => {
  const matches: boolean[] = []
  const store = await storeOn(
    t,
    's3://bucket?',
    (request, response) =>
      void buffer(request).then((body) => {
        matches.push(request.headers['content-md5'] === createHash('md5').update(body).digest('base64'))
        response.end('<DeleteResult/>')
      }),
  )
  await store.delete(['a', 'b'])
  assert.deepEqual(matches, [true])
})

for (const quote of ['"', ''])
  for (const status of [400, 412])
    test(`s3: a server that needs If-Match: ${quote}ETAG${quote}, and answers ${status} to the other form`, async (t) => {
      let [version, requests] = [1, 0]
      const store = await storeOn(t, 's3://bucket?', (request, response) => {
        requests += 1
        const tag = request.resume().headers['if-match'] ?? ''
        if (tag === `${quote}${version}${quote}`) response.writeHead(200, { etag: `"${++version}"` }).end()
        else response.writeHead(tag.startsWith('"') === (quote !== '') ? 412 : status).end()
      })
      const replace = (old: string) => store.put('a', Buffer.of(1), { kind: 'ifVersion', version: old })
      await assert.rejects(replace('0'), { name: 'objectChanged' })
      assert.equal((await replace('1')).version, '2')
      requests = 0
      await assert.rejects(replace('1'), { name: 'objectChanged' })
      assert.deepEqual([(await replace('2')).version, requests], ['3', 2])
    })

test('s3: a listing follows empty pages, and retries only the page that failed', async (t) => {
  const tokens: string[] = []
  const store = await storeOn(t, 's3://bucket?', (request, response) => {
    const token = new URL(request.url ?? '', 'http://localhost').searchParams.get('continuation-token') ?? '0'
    // The first request for each page fails, and a call has only two attempts.
    if (tokens.push(token) % 2 === 1) return void response.writeHead(500).end()
    const page =
      token === '3'
        ? '<IsTruncated>false</IsTruncated><Contents><Key>log/1</Key></Contents>'
        : `<IsTruncated>true</IsTruncated><NextContinuationToken>${Number(token) + 1}</NextContinuationToken>`
    response.end(`<ListBucketResult>${page}</ListBucketResult>`)
  })
  assert.deepEqual(
    (await store.list('log/')).map(({ name }) => name),
    ['log/1'],
  )
  assert.equal(tokens.join(''), '00112233')
})

test('s3: the probe reports that a server which answers conditions with 501 lacks conditional writes', async (t) => {
  let stored: Buffer = Buffer.of()
  const store = await storeOn(t, 's3://bucket?', (request, response) => {
    void buffer(request).then((body) => {
      const { method, headers, url = '' } = request
      if ('if-match' in headers || 'if-none-match' in headers) return void response.writeHead(501).end()
      if (method === 'PUT') stored = body
      response.setHeader('etag', '"1"')
      if (method === 'POST') response.end('<DeleteResult/>')
      else if (url.includes('list-type')) response.end('<ListBucketResult/>')
      else response.end(method !== 'GET' ? '' : headers.range === undefined ? stored : stored.subarray(4, 9))
    })
  })
  const { tookMs: _, ...abilities } = await store.probe()
  assert.deepEqual(abilities, {
    createsOnce: false,
    comparesVersions: false,
    readsRanges: true,
    readsBack: true,
  })
})

/** Answers the first three writes with the status and the code `ServiceUnavailable`. A call has only two attempts. */
function unavailableAtFirst(status: number): RequestListener {
  let requests = 0
  return (request, response) => {
    request.resume()
    if (++requests > 3) response.writeHead(200, { etag: '"1"' }).end()
    else response.writeHead(status).end('<Error><Code>ServiceUnavailable</Code></Error>')
  }
}

test('s3: status 429 throttles a write whatever its code, and status 503 leaves its outcome unknown', async (t) => {
  const throttling = await storeOn(t, 's3://bucket?', unavailableAtFirst(429))
  assert.equal((await throttling.put('a', Buffer.of(1), { kind: 'ifAbsent' })).version, '1')
  const failing = await storeOn(t, 's3://bucket?', unavailableAtFirst(503))
  await assert.rejects(failing.put('a', Buffer.of(1), { kind: 'ifAbsent' }), { name: 'outcomeUnknown' })
})

for (const [status, code, name] of [
  [301, '', 'clientConfiguration'],
  [301, 'PermanentRedirect', 'clientConfiguration'],
  [307, 'TemporaryRedirect', 'clientConfiguration'],
  [400, 'IllegalLocationConstraintException', 'clientConfiguration'],
  [400, '', 'requestRefused'],
] as const)
  test(`s3: ${status} ${code || 'without a body'} from another region names the region of the bucket`, async (t) => {
    const store = await storeOn(t, 's3://bucket?', (request, response) => {
      request.resume()
      response.writeHead(status, { 'x-amz-bucket-region': 'eu-west-1' })
      response.end(code && `<Error><Code>${code}</Code></Error>`)
    })
    const hint = /region=eu-west-1/
    await assert.rejects(store.head('a'), { hint })
    await assert.rejects(store.list('a'), { name, hint })
    await assert.rejects(store.put('a', Buffer.of(1)), { name, hint })
  })

test('s3: a denial in the right region does not blame the region', async (t) => {
  const store = await storeOn(t, 's3://bucket?', (_request, response) =>
    response.writeHead(403, { 'x-amz-bucket-region': 'us-east-1' }).end(),
  )
  await assert.rejects(store.list('a'), { name: 'serviceAccessDenied', hint: /^(?!.*region=)/ })
})

test("gs: an endpoint receives the token of the instance's service account, and works without credentials", async (t) => {
  const tokens: unknown[] = []
  const listener: RequestListener = (request, response) => {
    tokens.push(request.headers.authorization)
    response.writeHead(200, { 'content-type': 'application/json' }).end('{}')
  }
  assert.deepEqual(await (await storeOn(t, 'gs://bucket?', listener)).list('a'), [])
  assert.deepEqual(tokens, [`Bearer ${INSTANCE_TOKEN}`])
  process.env['METADATA_SERVER_DETECTION'] = 'none'
  t.after(() => Object.assign(process.env, { METADATA_SERVER_DETECTION: 'assume-present' }))
  assert.deepEqual(await (await storeOn(t, 'gs://bucket?', listener)).list('a'), [])
})
