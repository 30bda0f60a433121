/** Data directories and backups written by earlier releases open with every value intact (test/fixtures). */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { globSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { withClients } from '../fixtures/clients.ts'
import { checkCollections } from '../fixtures/collections.ts'
import { checkFormat3 } from '../fixtures/format-3-data.ts'
import { checkKeys, WAL_TAIL_MARKER } from '../fixtures/keys.ts'
import { checkUsers, USERS_TAIL_MARKER } from '../fixtures/users.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from './holdfast-process.ts'

const FIXTURES = join(import.meta.dirname, '../fixtures')
const FORMATS = globSync('format-+([0-9])', { cwd: FIXTURES })
assert(['format-1', 'format-2', 'format-3'].every((format) => FORMATS.includes(format)))
const USERS = 'users-1'

async function extract(t: TestContext, format: string, name: string): Promise<string> {
  const directory = await temporaryDirectory(t)
  execFileSync('tar', ['-xzf', join(FIXTURES, format, `${name}.tar.gz`), '-C', directory])
  return join(directory, name)
}

function containsTail(directory: string, marker: string): boolean {
  return readdirSync(directory, { recursive: true, withFileTypes: true }).some(
    (entry) => entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes(marker),
  )
}

async function startAndCheck(t: TestContext, format: string, directory: string): Promise<void> {
  await startNodeProcess(t, directory)
  if (format === USERS) return checkUsers(directory)
  await withClients(directory, async (redis, milvus) => {
    await checkKeys(redis)
    await checkCollections(milvus)
    if (Number(format.split('-')[1]) >= 3) await checkFormat3(redis, milvus)
    assert.equal(await redis.incr('counter'), 43)
  })
}

for (const format of [...FORMATS, USERS]) {
  test(`${format}: the data directory opens and its WAL tail is replayed`, async (t) => {
    const data = await extract(t, format, 'data')
    const marker = format === USERS ? USERS_TAIL_MARKER : WAL_TAIL_MARKER
    assert(containsTail(join(data, 'log'), marker))
    assert(!containsTail(join(data, 'engines'), marker))
    await startAndCheck(t, format, data)
  })

  test(`${format}: the backup is restored`, async (t) => {
    const from = pathToFileURL(await extract(t, format, 'backup')).href
    const data = join(await temporaryDirectory(t), 'restored')
    const { code, err } = await runHoldfast(t, ['backup', 'restore', '--from', from, '--data-dir', data])
    assert.equal(code, 0, err)
    await startAndCheck(t, format, data)
  })
}
