import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { OBJECT_BYTES_MAX } from '../../env/object-store.ts'
import { runProgram } from '../program.ts'

async function emptyStore(t: TestContext): Promise<string> {
  const store = await mkdtemp(join(tmpdir(), 'holdfast-store-'))
  t.after(() => rm(store, { recursive: true }))
  return store
}

async function failureOf(...words: readonly string[]): Promise<string> {
  let text = ''
  const write = (part: string): void => void (text += part)
  const context = { environment: {}, processId: 1, write, writeError: write, exit: () => assert.fail() }
  assert.equal(await runProgram(words, context), 1, text)
  return text
}

const NAME = '20261217T175827.041Z-1a2b3c4d'

test('opening a backup that does not exist fails with error 6001', async (t) => {
  assert.match(
    await failureOf('backup', 'describe', NAME, '--from', await emptyStore(t)),
    /6001 backupNotFound/,
  )
})

test('a manifest above the object size limit fails with error 1004, and is not read', async (t) => {
  const store = await emptyStore(t)
  const manifest = join(store, 'backups', NAME)
  await mkdir(join(store, 'backups'))
  await writeFile(manifest, '')
  await truncate(manifest, 2 * OBJECT_BYTES_MAX)
  assert.match(await failureOf('backup', 'describe', NAME, '--from', store), /1004 valueOutOfRange/)
})
