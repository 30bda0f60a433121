/**
 * A client that sends its requests and immediately half-closes (`printf … | nc host port`) gets every reply from a real
 * process, even if a reply waits for a WAL write. A connection without pending replies is closed immediately.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { test } from 'node:test'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

/** Below the timeout of 30 s for half-closed connections, so a node that waits for it fails the test. */
const HANG_TIMEOUT_MS = 25_000

test('a client that half-closes after its requests gets all replies before the connection closes', async (t) => {
  const directory = await temporaryDirectory(t)
  await startNodeProcess(t, directory)
  const { redis } = await readEndpointsJson(directory)
  const ask = async (text: string): Promise<string> => {
    const socket = createConnection({ ...redis, allowHalfOpen: true })
    let answer = ''
    socket.setEncoding('latin1').on('data', (chunk: string) => {
      answer += chunk
    })
    await once(socket, 'connect')
    socket.end(text)
    await once(socket, 'close', { signal: AbortSignal.timeout(HANG_TIMEOUT_MS) })
    return answer
  }
  assert.equal(await ask('SET a 1\r\nGET a\r\nINCR a\r\n'), '+OK\r\n$1\r\n1\r\n:2\r\n')
  assert.equal(await ask('SET b 1\r\n'.repeat(20_000)), '+OK\r\n'.repeat(20_000))
  assert.equal(await ask(''), '')
  assert.equal(await ask('*2\r\n$3\r\nGET\r\n$1\r\n'), '')
})
