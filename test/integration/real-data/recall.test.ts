/** Stores and searches 60,000 images through the Milvus SDK, before and after a kill. Prints recall and timings. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { connectMilvus, milvusAddress, startMilvusNode } from '../milvus-client.ts'
import { PictureCollection, ROWS } from './picture-collection.ts'

const pictures = new PictureCollection()

function secondsFrom(startedAtMs: number): string {
  return ((performance.now() - startedAtMs) / 1_000).toFixed(1)
}

test('60,000 images are searchable before and after a kill', async (t) => {
  const report = (line: string): void => t.diagnostic(line)
  const first = await startMilvusNode(t)
  const client = await connectMilvus(t, first)
  for (const type of ['HNSW', 'AUTOINDEX'] as const) {
    const name = type.toLowerCase()
    await pictures.create(client, name, type)
    const startedAtMs = performance.now()
    await pictures.fill(client, name)
    report(`${type}: ${secondsFrom(startedAtMs)} s to insert`)
    await pictures.untilIndexed(client, name)
    report(`${type}: ${secondsFrom(startedAtMs)} s until all rows are indexed`)
    await pictures.check(client, name, report)
  }
  first.process.kill('SIGKILL')
  await first.process.exited
  const restartedMs = performance.now()
  const again = await connectMilvus(t, await startMilvusNode(t, [], first.directory))
  for (const name of ['hnsw', 'autoindex']) {
    await pictures.untilIndexed(again, name)
    report(`${name} after the kill: ${secondsFrom(restartedMs)} s until searches use the index`)
    await pictures.check(again, name, report)
  }
})

test('three nodes: after a leader kill during the insert, every node finds the stored rows', async (t) => {
  const report = (line: string): void => t.diagnostic(line)
  const cluster = await startCluster({ nodes: 3 })
  t.after(() => cluster.destroy())
  const leader = await cluster.leader()
  const [near, far] = cluster.nodes.filter((node) => node !== leader)
  assert(near !== undefined && far !== undefined)
  const client = await connectMilvus(t, { address: await milvusAddress(near.directory) })
  await pictures.create(client, 'pictures', 'HNSW')
  const startedAtMs = performance.now()
  await pictures.fill(client, 'pictures', async (rows) => {
    if (rows === ROWS / 2) await leader.kill()
  })
  report(`${secondsFrom(startedAtMs)} s to insert, with the leader killed halfway`)
  await leader.start()
  for (const { id, directory } of [near, far, leader]) {
    const asked = await connectMilvus(t, { address: await milvusAddress(directory) })
    await pictures.untilIndexed(asked, 'pictures')
    report(`asked through ${id}, after ${secondsFrom(startedAtMs)} s`)
    await pictures.check(asked, 'pictures', report)
  }
})
