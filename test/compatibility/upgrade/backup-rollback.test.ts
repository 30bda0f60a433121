/** Under a hold, the previous release uses the index files of this one, and extends, restores and spares its backups. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Database } from '../../../src/index.ts'
import type { Manifest } from '../../../src/server/backup/format/manifest.ts'
import { entryPointOf, LATEST_RELEASE } from '../../../tools/previous-release.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { until } from '../../integration/indexed-notes.ts'
import { withDatabase, withRedis } from '../fixtures/clients.ts'
import {
  checkIndexesAndStop,
  createIndexedTable,
  indexDigests,
  insertUnindexedRow,
} from '../fixtures/index-files.ts'

const HOLD = `--hold-cluster-version=${LATEST_RELEASE.clusterVersion}`
/** Long enough for a fingerprint of 16 bytes. */
const longValue = (round: number): string => String(round).repeat(1_000)

function withNode<Result>(directory: string, work: (db: Database) => Promise<Result>): Promise<Result> {
  return withRedis(directory, {}, (redis) => withDatabase(redis, work))
}

test('an upgrade and a rollback keep the index files, and continue the chain of backups', async (t) => {
  const root = await temporaryDirectory(t)
  const [data, store, restored] = [join(root, 'data'), join(root, 'store'), join(root, 'restored')]
  const old = { main: entryPointOf(LATEST_RELEASE) }
  let node = await startNodeProcess(t, data, [HOLD])
  await withNode(data, createIndexedTable)
  await until('the vector index is saved', () => indexDigests(data).vectors.length === 1)
  node.kill('SIGTERM')
  await node.exited
  const built = indexDigests(data)
  assert.equal(built.postings.length, 1)

  for (const [round, release] of [old, {}, old].entries()) {
    node = await startNodeProcess(t, data, [HOLD], release)
    await withNode(data, async (db) => {
      if (round === 0) await insertUnindexedRow(db)
      await db.keys.set('long', longValue(round))
      await db.backup({ to: store })
    })
    await checkIndexesAndStop(data, node)
    assert.deepEqual(indexDigests(data), built)
  }

  const manifests = globSync(join(store, 'backups/*')).map(
    (path) => JSON.parse(readFileSync(path, 'utf8').split('\n')[0] ?? '') as Manifest,
  )
  assert.equal(manifests.length, 3)
  assert.equal(new Set(manifests.map(({ fullMs }) => fullMs)).size, 1, 'only the first backup is full')
  assert(manifests.every(({ indexFiles }) => indexFiles !== undefined))
  const { code, err } = await runHoldfast(
    t,
    ['backup', 'restore', '--from', store, '--data-dir', restored],
    old,
  )
  assert.equal(code, 0, err)
  node = await startNodeProcess(t, restored, [HOLD], old)
  assert.equal(await withNode(restored, (db) => db.keys.get('long')), longValue(2))
  await checkIndexesAndStop(restored, node)
})

test('the previous release restores a chain with merged runs, and its garbage collection spares them', async (t) => {
  const root = await temporaryDirectory(t)
  const [data, store, restored] = [join(root, 'data'), join(root, 'store'), join(root, 'restored')]
  const old = { main: entryPointOf(LATEST_RELEASE) }
  const names: string[] = []
  for (const [release, backups] of [
    [old, 2],
    [{}, 14],
    [old, 2],
    [{}, 1],
  ] as const) {
    const node = await startNodeProcess(t, data, [HOLD], release)
    await withNode(data, async (db) => {
      if (names.length === 0) await db.keys.set('bulk', randomBytes(500_000))
      for (let count = 0; count < backups; count++) {
        await db.keys.delete(`key${names.length - 1}`)
        await db.keys.set(`key${names.length}`, 'x')
        const { name, isFull } = await db.backup({ to: store })
        assert.equal(isFull, names.length === 0)
        names.push(name)
      }
    })
    node.kill('SIGTERM')
    await node.exited
    assert.equal((await runHoldfast(t, ['backup', 'verify', '--from', store])).code, 0)
  }
  const newest = JSON.parse(
    readFileSync(join(store, 'backups', names.at(-1) ?? ''), 'utf8').split('\n')[0] ?? '',
  )
  assert(newest.groups[1].runs.length < names.length - 3, 'no runs were merged')
  for (const words of [
    ['delete', names[3] ?? ''],
    ['verify', ...names.toSpliced(3, 1)],
    ['restore', '--data-dir', restored],
  ]) {
    const { code, err } = await runHoldfast(t, ['backup', ...words, '--from', store], old)
    assert.equal(code, 0, err)
  }
  await startNodeProcess(t, restored, [], old)
  const keys = await withNode(restored, (db) => db.keys.command('KEYS', 'key*'))
  assert.deepEqual(keys, [`key${names.length - 1}`])
})
