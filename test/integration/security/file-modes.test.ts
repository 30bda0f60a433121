/** No other user of the host can read the files in which Holdfast stores or exports data. */
import assert from 'node:assert/strict'
import { chmodSync, globSync, mkdirSync, readdirSync, statSync } from 'node:fs'
import { join, relative } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { createIndexedTable } from '../../compatibility/fixtures/index-files.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const options = { skip: process.platform === 'win32' && 'Windows has no file modes' }
/** These files contain no stored data. */
const PUBLIC_FILE = /^data\/\.(gitignore|lock(-holder|-owner)?)$/

process.umask(0o022)

function isPrivate(path: string): boolean {
  return (statSync(path).mode & 0o077) === 0
}

/** The files that another user can open, given access to `directory`. */
function exposedFiles(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name)
    if (isPrivate(path)) return []
    return entry.isDirectory() ? exposedFiles(path) : [path]
  })
}

function assertPrivate(root: string): void {
  const exposed = exposedFiles(root).map((path) => relative(root, path))
  assert.deepEqual(
    exposed.filter((path) => !PUBLIC_FILE.test(path)),
    [],
  )
  const indexFiles = globSync(join(root, 'data/indexes/*'))
  assert(indexFiles.length > 0)
  assert.deepEqual(
    indexFiles.filter((path) => !isPrivate(path)),
    [],
  )
}

test('data, backups and exports are private in directories that all users can enter', options, async (t) => {
  const root = await temporaryDirectory(t)
  const dataDir = join(root, 'data')
  for (const name of ['data', 'backups', 'existing']) mkdirSync(join(root, name), 0o755)
  const db = await open({ dataDir })
  t.after(() => db.close())
  await createIndexedTable(db)
  const letters = await db.tables.create('letters', { schema: { body: 'string' } })
  await letters.insert([{ id: 1, body: 'confidential '.repeat(4_000) }])
  await db.snapshots.create('letters', 'first')
  await waitFor('the snapshot', async () => (await db.snapshots.list())[0]?.state === 'COMMITTED')
  await waitFor('an index file', () => globSync('indexes/*.index', { cwd: dataDir }).length > 0)
  await db.backup({ to: join(root, 'backups') })
  assertPrivate(root)
  await db.close()

  for (const words of [
    ['table', 'letters', '--to', join(root, 'letters.csv')],
    ['table', 'letters', '--to', join(root, 'existing')],
    ['sqlite', join(root, 'all.db')],
  ]) {
    const { code, err } = await runHoldfast(t, ['export', ...words, '--data-dir', dataDir])
    assert.equal(code, 0, err)
  }
  assertPrivate(root)

  const stored = globSync('{log,engines,indexes,snapshots}/**', { cwd: dataDir })
  for (const path of stored.map((name) => join(dataDir, name))) chmodSync(path, statSync(path).mode | 0o055)
  await (await open({ dataDir })).close()
  assertPrivate(root)
})
