import assert from 'node:assert/strict'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { NetworkFault } from '../../env/network.ts'
import { createHttpClient } from './http-client.ts'

async function serve(t: TestContext, answer: RequestListener): Promise<string> {
  const server = createServer(answer)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function faultOf(sent: Promise<number>): Promise<NetworkFault> {
  const error = await sent.then(
    (status) => assert.fail(`answered ${status}`),
    (thrown: unknown) => thrown,
  )
  assert(error instanceof NetworkFault, String(error))
  return error
}

test('the body is sent in full, and any response status is returned', async (t) => {
  const bodies: string[] = []
  const url = await serve(t, (request, response) => {
    let body = ''
    request.on('data', (chunk) => (body += String(chunk)))
    request.on('end', () => {
      bodies.push(`${request.method} ${request.url} ${request.headers['content-type']} ${body}`)
      response.writeHead(request.url === '/moved' ? 302 : 503, { location: '/elsewhere' })
      response.write('x'.repeat(100_000))
    })
  })
  const client = createHttpClient()
  assert.equal(await client.post(`${url}/a?b=c`, '{"ö":1}', 5_000), 503)
  assert.equal(await client.post(`${url}/moved`, '', 5_000), 302)
  assert.deepEqual(bodies, ['POST /a?b=c application/json {"ö":1}', 'POST /moved application/json '])
})

test('a silent server times out, and a connection error omits the secrets of the URL', async (t) => {
  const url = await serve(t, () => undefined)
  const client = createHttpClient()
  const hanging = await faultOf(client.post(`${url}/token-12345`, '{}', 50))
  assert.equal(hanging.errno, 'ETIMEDOUT')
  assert.doesNotMatch(hanging.message, /token/)
  const refused = await faultOf(client.post('http://127.0.0.1:1/token-12345', '{}', 5_000))
  assert.equal(refused.errno, 'ECONNREFUSED')
  assert.doesNotMatch(refused.message, /token/)
})
