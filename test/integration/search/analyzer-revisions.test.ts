/** A field keeps its analyzer revision through a snapshot and an export. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { DataType, FunctionType, HighlightType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, startMilvusNode, succeeded } from '../milvus-client.ts'

const POLL_MS = 100

function create(
  client: MilvusClient,
  collection_name: string,
  type_params: Record<string, string>,
): ReturnType<MilvusClient['createCollection']> {
  return client.createCollection({
    collection_name,
    consistency_level: 'Strong',
    fields: [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      {
        name: 'text',
        data_type: DataType.VarChar,
        max_length: 99,
        enable_analyzer: true,
        analyzer_params: { type: 'chinese' },
        type_params,
      },
      { name: 'terms', data_type: DataType.SparseFloatVector },
    ],
    functions: [
      {
        name: 'bm25',
        type: FunctionType.BM25,
        input_field_names: ['text'],
        output_field_names: ['terms'],
        params: {},
      },
    ],
  })
}

async function copyBySnapshot(client: MilvusClient, source: string, target: string): Promise<void> {
  const snapshot_name = 'saved'
  await succeeded(client.createSnapshot({ collection_name: source, snapshot_name }))
  const { job_id } = await succeeded(
    client.restoreSnapshot({ snapshot_name, source_collection_name: source, target_collection_name: target }),
  )
  const state = async (): Promise<string> =>
    String((await succeeded(client.getRestoreSnapshotState({ job_id }))).info.state)
  while (!/Completed|Failed/.test(await state())) await sleep(POLL_MS)
}

async function highlights(client: MilvusClient, collection_name: string): Promise<unknown[]> {
  await succeeded(client.loadCollection({ collection_name }))
  const highlighter = { type: HighlightType.Lexical, highlight_search_text: true } as const
  const { results } = await succeeded(client.search({ collection_name, data: ['北京 微信'], highlighter }))
  return results.flat().flatMap(({ highlight }) => highlight?.['text']?.fragments)
}

test('collections with the first and the current revision keep their terms, and so do their copies', {
  timeout: 600_000,
}, async (t) => {
  const directory = await temporaryDirectory(t)
  const store = pathToFileURL(await temporaryDirectory(t)).href
  const node = await startMilvusNode(t, ['--backup-to', store])
  const client = await connectMilvus(t, node)
  const run = async (...words: string[]): Promise<void> => {
    const environment = { XDG_STATE_HOME: directory }
    const { code, err } = await runHoldfast(t, [...words, '--data-dir', node.directory], { environment })
    assert.equal(code, 0, err)
  }

  for (const [name, expected] of Object.entries({ before: '<em>信</em>', after: '<em>北京</em>市' })) {
    await succeeded(create(client, name, name === 'before' ? { analyzer_revision: '1' } : {}))
    await succeeded(
      client.insert({ collection_name: name, data: ['北京市', '信'].map((text, id) => ({ id, text })) }),
    )
    assert.deepEqual(await highlights(client, name), [expected])
    await run('export', 'table', name, '--to', join(directory, name))
    await run('import', join(directory, name), '--table', `${name}_imported`)
    await copyBySnapshot(client, name, `${name}_restored`)
    for (const copy of [`${name}_imported`, `${name}_restored`])
      assert.deepEqual(await highlights(client, copy), [expected], copy)
  }

  await run('import', 'milvus', '--from', node.address, '--source-collection', 'before', '--table', 'current')
  assert.deepEqual(
    await highlights(client, 'current'),
    ['<em>北京</em>市'],
    'import milvus adopts the current revision',
  )

  const fixture = join(import.meta.dirname, '../../compatibility/fixtures/snapshots-2.tar.gz')
  execFileSync('tar', ['-xzf', fixture, '-C', directory])
  await run('snapshot', 'restore', '--from', join(directory, 'chinese'), '--to', 'fixture')
  assert.deepEqual(await highlights(client, 'fixture'), ['<em>北京</em>市'], 'a snapshot in format 2')

  const { results } = await succeeded(
    client.runAnalyzer({ analyzer_params: { type: 'chinese' }, text: '在北京市', with_detail: true }),
  )
  assert.deepEqual(
    results[0]?.tokens.map((one) => [one.token, one.start_offset, one.end_offset, one.position].join()),
    ['在,0,3,0', '北京,3,9,1', '京市,6,12,2', '北京市,3,12,1'],
  )
})
