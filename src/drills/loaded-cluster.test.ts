import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryDirectory } from '../../test/integration/holdfast-process.ts'
import { LoadedCluster } from './loaded-cluster.ts'

test('a kept directory keeps its value size, which is 1 KB if it records none', async (t) => {
  const directory = await temporaryDirectory(t)
  const open = (valueBytes: number | undefined): LoadedCluster =>
    new LoadedCluster({ directory, valueBytes, launcherOf: undefined }, t.signal)
  const nodes = ['n1', 'n2', 'n3'].map((id) => ({ id, ports: {} }))
  const keep = (fields: object): Promise<void> =>
    writeFile(join(directory, 'drill.json'), JSON.stringify({ nodes, loadedKeys: 7, ...fields }))
  assert.deepEqual([open(undefined).series.valueBytes, open(100).series.valueBytes], [1_000, 100])
  await keep({})
  assert.deepEqual([open(undefined).loadedBytes, open(1_000).loadedBytes], [7_000, 7_000])
  assert.throws(() => open(100), /holds values of 1000 bytes, but --value-size is 100 bytes/)
  await keep({ valueBytes: 100 })
  assert.deepEqual([open(undefined).loadedBytes, open(100).loadedBytes], [700, 700])
  assert.throws(() => open(1_000), /holds values of 100 bytes/)
  await keep({ valueBytes: 'large' })
  assert.throws(() => open(undefined), /has no valid drill.json/)
})
