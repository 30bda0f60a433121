/** BM25 on 100,000 WordNet documents in three shards, against bm25s. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, FunctionType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { assertBestHits } from '../../../sim/checkers/text-oracle.ts'
import { connectMilvus, startMilvusNode, succeeded } from '../../integration/milvus-client.ts'
import { runPython } from './python.ts'
import { readWordnet } from './wordnet.ts'

type Rankings = readonly (readonly (readonly [key: number, score: number])[])[]

const LIMIT = 10
const BATCH_ROWS = 10_000
const WORDNET = { collection_name: 'wordnet' }
/** Loading takes longer than the SDK's default on a busy machine. */
const LONG_TIMEOUT = { timeout: 120_000 }
const { documents, queries } = readWordnet(400)

async function fill(client: MilvusClient): Promise<void> {
  const analyzed = { enable_analyzer: true, analyzer_params: { type: 'english' } }
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    { name: 'text', data_type: DataType.VarChar, max_length: 2_000, ...analyzed },
    { name: 'terms', data_type: DataType.SparseFloatVector },
  ]
  const bm25 = { name: 'bm25', type: FunctionType.BM25, params: {} }
  const functions = [{ ...bm25, input_field_names: ['text'], output_field_names: ['terms'] }]
  await succeeded(
    client.createCollection({ ...WORDNET, fields, functions, shards_num: 3, consistency_level: 'Strong' }),
  )
  for (let from = 0; from < documents.length; from += BATCH_ROWS) {
    const data = documents.slice(from, from + BATCH_ROWS).map((text, at) => ({ id: from + at, text }))
    await succeeded(client.insert({ ...WORDNET, data }))
  }
}

async function compare(client: MilvusClient, collection_name: string, expected: Rankings): Promise<void> {
  await succeeded(client.loadCollection({ collection_name }))
  const request = { collection_name, data: [...queries], limit: LIMIT, output_fields: ['id'] }
  const { results } = await succeeded(client.search(request))
  const lists = results as unknown as readonly (readonly { id: string; score: number }[])[]
  assert(expected.filter(({ length }) => length >= LIMIT).length > 300, 'most queries have ten hits')
  for (const [at, ranking] of expected.entries()) {
    const hits = lists[at] ?? []
    assertBestHits(
      hits.map(({ id }) => Number(id)),
      hits.map(({ score }) => score),
      new Map(ranking),
      LIMIT,
    )
  }
}

async function restore(
  client: MilvusClient,
  snapshot_name: string,
  target_collection_name: string,
): Promise<void> {
  const source = { snapshot_name, source_collection_name: WORDNET.collection_name }
  const { job_id } = await succeeded(client.restoreSnapshot({ ...source, target_collection_name }))
  for (;;) {
    const { info } = await succeeded(client.getRestoreSnapshotState({ job_id }))
    assert.equal(info.reason, '')
    if (String(info.state) === 'RestoreSnapshotCompleted') return
    await sleep(100)
  }
}

test('the top 10 equal those of bm25s', async (t) => {
  const deleted = [...documents.keys()].filter((key) => key % 3 === 0)
  const task = { documents, queries, deletions: [[], deleted] }
  const [whole, rest] = await runPython<[Rankings, Rankings]>('bm25', 'bm25_reference.py', task)
  const node = await startMilvusNode(t)
  let client = await connectMilvus(t, node, LONG_TIMEOUT)
  await fill(client)
  await t.test('after the inserts', () => compare(client, 'wordnet', whole))
  await succeeded(client.delete({ ...WORDNET, filter: 'id % 3 == 0' }))
  await t.test('after deleting a third', () => compare(client, 'wordnet', rest))
  await succeeded(client.createSnapshot({ ...WORDNET, snapshot_name: 'thinned' }))
  node.process.kill('SIGKILL')
  await node.process.exited
  client = await connectMilvus(t, await startMilvusNode(t, [], node.directory), LONG_TIMEOUT)
  await t.test('after a kill and restart', () => compare(client, 'wordnet', rest))
  await succeeded(client.delete({ ...WORDNET, filter: 'id < 5000' }))
  await restore(client, 'thinned', 'restored')
  await t.test('after a snapshot restore', () => compare(client, 'restored', rest))
})
