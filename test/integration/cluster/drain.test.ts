/** A real node keeps executing the requests of its Milvus port while it drains. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { isListening } from '../holdfast-process.ts'
import { milvusAddress } from '../milvus-client.ts'

test('all ports drain together, and a write in progress at SIGTERM succeeds', {
  timeout: 120_000,
}, async (t) => {
  const cluster = await startCluster({ nodes: 1, flags: ['--drain-timeout=1m'] })
  t.after(() => cluster.destroy())
  const node = cluster.node('n1')
  const { redis, http } = node
  const url = `http://${await milvusAddress(node.directory)}/v2/vectordb/collections/create`
  const write = request(url, { method: 'POST', headers: { expect: '100-continue' } })
  const response = once(write, 'response')
  await once(write, 'continue')

  const stopped = node.terminate()
  while (await isListening(redis.port)) await sleep(20)
  assert.match(await (await fetch(`http://${http.host}:${http.port}/readyz`)).text(), /draining/)
  write.end(JSON.stringify({ collectionName: 'c', dimension: 2 }))
  assert.partialDeepStrictEqual(await json((await response)[0] as IncomingMessage), { code: 0 })
  assert.equal((await stopped).code, 0)
})
