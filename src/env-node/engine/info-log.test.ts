import assert from 'node:assert/strict'
import { type FileHandle, mkdtemp, open, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { InfoLog } from './info-log.ts'

test('a message that RocksDB writes during a trim leaves no zeros in the next copy', {
  skip: process.platform === 'win32',
}, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-info-log-'))
  t.after(() => rm(folder, { recursive: true }))
  const path = join(folder, 'LOG')
  // Like RocksDB, this handle writes at its own offset.
  await using rocksdb = await open(path, 'w')
  await rocksdb.write('flushed\n'.repeat(40_000))
  const prototype = Object.getPrototypeOf(rocksdb) as FileHandle
  async function writeAndTruncate(this: FileHandle, length?: number): Promise<void> {
    await rocksdb.write('compacted\n')
    await this.truncate(length)
  }
  const race = t.mock.method(prototype, 'truncate', writeAndTruncate, { times: 1 })

  const log = new InfoLog(folder, (error) => assert.fail(error as Error))
  await log.trim()
  assert.equal(race.mock.callCount(), 1)
  await rocksdb.write('closed\n')
  await log.close(true)
  assert.equal(await readFile(path, 'latin1'), 'closed\n')
})
