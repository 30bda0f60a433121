import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { createRocksEngineStore } from './rocksdb-store.ts'

const MB = 1_000_000

test('compaction frees deleted data, unless a snapshot pins it or the live data does not fit', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-space-'))
  const store = createRocksEngineStore({ directory })
  const engine = await store.open('one')
  t.after(() => engine.close().then(() => rm(directory, { recursive: true })))
  const megabytes = async (): Promise<readonly number[]> => {
    const { dataBytes, rangeDeletedBytes, temporaryBytes } = (await store.usage()).get('one') ?? assert.fail()
    return [dataBytes, rangeDeletedBytes, temporaryBytes].map((bytes) => Math.round(bytes / MB))
  }
  await engine.write('abcde'.split('').map((key) => ({ kind: 'put', key, value: key.repeat(MB) })))
  await engine.persist()
  const snapshot = await engine.snapshot()
  await engine.write([
    { kind: 'deleteRange', from: 'a', to: 'c' },
    { kind: 'delete', key: 'e' },
  ])
  assert.equal(await store.compact('one', 10 * MB), 'pinned')
  await snapshot.close()
  assert.equal(await store.compact('one', MB), 'noSpace')
  assert.deepEqual(await megabytes(), [5, 2, 0])
  assert.equal(await store.compact('one', 3 * MB), 'compacted')
  assert.equal((await megabytes())[0], 2)
  assert.deepEqual(
    (await engine.range({ from: 'a', to: 'z', limit: 9 })).map(({ key }) => key),
    ['c', 'd'],
  )
  assert.deepEqual(await engine.verify(), [])
})
