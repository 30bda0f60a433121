/** Release 0.9.0 knows nothing of copied index files. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { entryPointOf, RELEASE_0_9 } from '../../../tools/previous-release.ts'
import {
  readEndpointsJson,
  runHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { checkNotes, createNotes, indexPaths, until, withNode } from '../../integration/indexed-notes.ts'

test('0.9.0 restores the rows of a snapshot with index files, and of a backup of a mixed cluster', async (t) => {
  const root = await temporaryDirectory(t)
  const at = (name: string): string => join(root, name)
  const old = { main: entryPointOf(RELEASE_0_9) }
  const runOld = async (...words: string[]): Promise<void> => {
    const { code, err } = await runHoldfast(t, words, old)
    assert.equal(code, 0, err)
  }
  await Promise.all([startNodeProcess(t, at('source')), startNodeProcess(t, at('old'), [], old)])
  await withNode(at('source'), createNotes)
  await until('the indexes are saved', () => indexPaths(at('source')).length === 2)
  await withNode(at('source'), (db) => db.snapshots.create('notes', 'monday'))
  const manifests = (): string[] => globSync(at('source/snapshots/*/*/manifest-????????'))
  await until('the snapshot is exported', () => manifests().length === 1)
  const [manifest = ''] = manifests()
  assert.match(readFileSync(manifest, 'utf8'), /"indexFiles"/)
  await runOld(
    'snapshot',
    'restore',
    '--from',
    pathToFileURL(dirname(manifest)).href,
    '--to=notes',
    '--data-dir',
    at('old'),
  )

  const { peer } = await readEndpointsJson(at('old'))
  const joined = await startNodeProcess(t, at('new'), [`--join=${peer.host}:${peer.port}`])
  await withNode(at('new'), checkNotes)
  await until('the new node builds its indexes', () => indexPaths(at('new')).length === 2)
  assert.doesNotMatch(joined.err(), /index file/)
  await withNode(at('new'), (db) => db.backup({ to: at('backup') }))
  // A backup has index files only from cluster version 10, whose records 0.9.0 refuses with or without them.
  await runOld('backup', 'restore', '--from', at('backup'), '--data-dir', at('restored'))
})
