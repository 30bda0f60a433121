/** Index files in the backups and snapshots of a real node. */
import assert from 'node:assert/strict'
import type { Buffer } from 'node:buffer'
import { globSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { zstdDecompressSync } from 'node:zlib'
import { indexFilesOf, type Manifest } from '../../../src/server/backup/format/manifest.ts'
import type { StoredFile } from '../../../src/server/backup/objects/stored-file.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { checkNotes, createNotes, indexContents, indexPaths, until, withNode } from '../indexed-notes.ts'

const KEY = '5a'.repeat(32)
const CHUNK_HEADER_BYTES = 9
const ZSTD_MAGIC = 0xfd2fb528
const SAMPLE_BYTES = 32

/** The index files of each backup, oldest first, and then of each snapshot. */
function storedFiles(store: string): (readonly StoredFile[])[] {
  return globSync([join(store, 'backups/*'), join(store, 'snapshots/*/*/manifest-*')])
    .sort()
    .map((path) => indexFilesOf(JSON.parse(readFileSync(path, 'utf8').split('\n')[0] ?? '') as Manifest))
}

/** The share of 64 samples from each file that occur in any object of the store, as it is or decompressed. */
function readableShare(store: string, files: readonly Buffer[]): number {
  const objects = globSync(join(store, '**'))
    .filter((path) => statSync(path).isFile() && statSync(path).size >= SAMPLE_BYTES)
    .map((path) => readFileSync(path))
    .map((bytes) =>
      bytes.readUInt32LE(CHUNK_HEADER_BYTES) === ZSTD_MAGIC
        ? zstdDecompressSync(bytes.subarray(CHUNK_HEADER_BYTES))
        : bytes,
    )
  const samples = files.flatMap((file) =>
    Array.from({ length: 64 }, (_, at) =>
      file.subarray(Math.floor((at * file.length) / 64)).subarray(0, SAMPLE_BYTES),
    ),
  )
  return samples.filter((sample) => objects.some((bytes) => bytes.includes(sample))).length / samples.length
}

test('index files in backups and snapshots', async (t) => {
  const root = await temporaryDirectory(t)
  const data = join(root, 'data')
  const run = async (...words: string[]): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, words, { environment: { HOLDFAST_BACKUP_KEY: KEY } })
    assert.equal(code, 0, err)
    return out
  }
  let node = await startNodeProcess(t, data)
  await withNode(data, createNotes)
  await until('the indexes are saved', () => indexPaths(data).length === 2)
  const original = indexContents(data)
  /** Restarts the node with a new store, and takes a backup and a snapshot. */
  const saveTo = async (name: string, ...flags: string[]): Promise<string> => {
    const to = join(root, name)
    node.kill('SIGTERM')
    await node.exited
    node = await startNodeProcess(t, data, [`--snapshot-store=${to}`, ...flags])
    await withNode(data, (db) => db.snapshots.create('notes', name).then(() => db.backup({ to })))
    await until('the snapshot is exported', () => storedFiles(to).length === 2)
    return to
  }

  await t.test('backup-skip-indexes leaves them out', async () => {
    assert.deepEqual(storedFiles(await saveTo('skipped', '--backup-skip-indexes')), [[], []])
  })

  assert(readableShare(await saveTo('plain'), original) > 0.95, 'without a key, the samples are found')
  const store = await saveTo('encrypted', `--backup-key=${KEY}`)
  const restore = (directory: string, ...flags: string[]): Promise<string> =>
    run('backup', 'restore', '--from', store, '--data-dir', directory, ...flags)
  await t.test('with a key, no index byte is readable', () => {
    assert.deepEqual(
      storedFiles(store).map(({ length }) => length),
      [2, 2],
    )
    assert.equal(readableShare(store, original), 0)
  })

  await t.test('an incremental backup shares them, and a restore writes them', async () => {
    await withNode(data, (db) => db.backup({ to: store }))
    assert.deepEqual(storedFiles(store)[1], storedFiles(store)[0])
    await restore(join(root, 'restored'))
    assert.deepEqual(indexContents(join(root, 'restored')), original)
  })

  await t.test('an undo after all rows were deleted, and the restore of one table, get them', async () => {
    await withNode(data, async (db) => {
      await db.tables.get('notes').deleteMany({ filter: 'id >= 0' })
      for (const path of indexPaths(data)) rmSync(path, { force: true })
      await db.snapshots.restore({ table: 'notes', snapshot: 'encrypted' }, 'notes', { replace: true })
      assert.deepEqual(indexContents(data).slice(-2), original)
      await checkNotes(db)
      await restore(data, '--table=notes', '--to=copy')
      await checkNotes(db, 'copy')
      assert.equal(node.err().match(/index files copied/g)?.length, 2)
      assert.doesNotMatch(node.err(), /could not be (read|copied)/)
    })
  })

  await t.test('a corrupt file fails neither the verification nor the restore', async () => {
    const { run: vectors } = storedFiles(store)[0]?.[0] ?? assert.fail()
    const chunks = globSync(join(store, 'runs', vectors.id, '*'))
    writeFileSync(chunks.find((path) => !path.endsWith(vectors.list)) ?? assert.fail(), 'corrupt')
    assert.match(await run('backup', 'verify', '--from', store), /1 of 2 index files intact/)
    await restore(join(root, 'partial'))
    assert.deepEqual(indexContents(join(root, 'partial')), original.slice(1))
  })
})
