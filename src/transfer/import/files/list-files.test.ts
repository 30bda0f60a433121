import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { type Inputs, listFiles } from './list-files.ts'

test('an export manifest with an invalid member is rejected', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-export-'))
  context.after(() => rm(directory, { recursive: true }))
  await writeFile(join(directory, 'part-00001.arrow'), '')
  const list = async (change: object): Promise<Inputs> => {
    const valid = {
      format: FORMAT_VERSIONS.export,
      collection: 'books',
      fields: [],
      files: [{ name: 'part-00001.arrow' }],
    }
    await writeFile(join(directory, 'manifest.json'), JSON.stringify({ ...valid, ...change }))
    return listFiles([directory])
  }
  assert.equal((await list({})).files.length, 1)
  const changes = [
    { files: [null] },
    { files: [{ name: '..' }] },
    { files: [{ name: 'a\0' }] },
    { fields: 1 },
    { definition: {} },
  ]
  for (const change of changes)
    await assert.rejects(list(change), { name: 'invalidImportData', message: /has an invalid member/ })
})
