/** A backup on a node without a replica reads the group's frozen state and its index files from peers, whichever release they run. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { indexFilesOf, type Manifest } from '../../../src/storage/backup/manifest.ts'
import { RELEASE_0_10 } from '../../../tools/previous-release.ts'
import { runHoldfast, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { createNotes, indexContents, indexPaths, withNode } from '../../integration/indexed-notes.ts'
import { createNodes, type UpgradeNode, until } from './upgrade-cluster.ts'

const FLAGS = ['--balancing=off', '--election-timeout=2s']

test('frozen states and index files cross between 0.10.0 and this release in both directions', async (t) => {
  const root = await temporaryDirectory(t)
  const nodes = await createNodes(t, RELEASE_0_10, 5)
  const [first, second, third, upgraded, outdated] = nodes as [UpgradeNode, ...UpgradeNode[]]
  assert(second && third && upgraded && outdated)
  const holders = [first, second, third]
  const joining = [...FLAGS, `--join=127.0.0.1:${first.ports.peer}`]
  const hasIndexes = ({ directory }: UpgradeNode): boolean => indexPaths(directory).length === 2

  const checkBackup = async (reader: UpgradeNode, name: string): Promise<void> => {
    const [store, restored] = [join(root, name), join(root, `${name}-restored`)]
    assert.deepEqual(indexPaths(reader.directory), [])
    await until('the reader reaches its peers', async () =>
      (await reader.status()).nodes.every(({ link }) => link === undefined),
    )
    await withNode(reader.directory, (db) => db.backup({ to: store }))
    const [path = ''] = globSync(join(store, 'backups/*'))
    const manifest = JSON.parse(readFileSync(path, 'utf8').split('\n')[0] ?? '') as Manifest
    assert.equal(indexFilesOf(manifest).length, 2, name)
    // The restore checks the records against the state hash.
    const { code, err } = await runHoldfast(t, ['backup', 'restore', '--from', store, '--data-dir', restored])
    assert.equal(code, 0, err)
    const originals = holders.flatMap(({ directory }) => indexContents(directory))
    assert.deepEqual(
      indexContents(restored).map((copy) => originals.some((one) => one.equals(copy))),
      [true, true],
      name,
    )
  }

  await first.start('previous', ...FLAGS)
  await withNode(first.directory, createNotes)
  await until('the indexes are built', () => hasIndexes(first))
  await Promise.all([second, third].map((node) => node.start('previous', ...joining)))
  await until('three nodes have the indexes', () => holders.every(hasIndexes))
  await Promise.all([upgraded.start('current', ...joining), outdated.start('previous', ...joining)])
  await checkBackup(upgraded, 'from-previous')

  for (const node of holders) {
    await node.stop('SIGTERM')
    await node.start('current', ...FLAGS)
  }
  await checkBackup(outdated, 'to-previous')

  await outdated.stop('SIGTERM')
  await outdated.start('current', ...FLAGS)
  await until(
    'the cluster version rises',
    async () => ((await upgraded.status()).upgrade?.clusterVersion ?? 0) > RELEASE_0_10.clusterVersion,
  )
  await checkBackup(upgraded, 'streamed')
})
