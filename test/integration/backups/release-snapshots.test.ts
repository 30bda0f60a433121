/** Snapshots, exports and cluster state of earlier releases remain usable. release-ends.test.ts has the oldest and the newest format. */

import assert from 'node:assert/strict'
import { globSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { CLUSTER_VERSION_MAX } from '../../../src/base/format-versions.ts'
import { HOLD_FILE } from '../../../src/server/control/upgrade/version-hold.ts'
import { withClients, withDatabase, withRedis } from '../../compatibility/fixtures/clients.ts'
import { environmentOf, FIXTURES } from '../../compatibility/fixtures/contents.ts'
import {
  checkState,
  NOTES_AT_END,
  NOTES_AT_SNAPSHOT,
  readNotes,
  STATE_TAIL_MARKER,
} from '../../compatibility/fixtures/state-3.ts'
import { checkAltered } from '../../compatibility/fixtures/state-7.ts'
import { checkPlans } from '../../compatibility/fixtures/state-8.ts'
import { checkCaselessUsers } from '../../compatibility/fixtures/unique-options.ts'
import { extract } from '../extract-fixture.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { EXPORT_FIXTURES, restoreSnapshotAndImport } from './release-cases.ts'

for (const fixture of EXPORT_FIXTURES.others)
  test(`${fixture}: the snapshot is restored and the export is imported`, (t) =>
    restoreSnapshotAndImport(t, fixture))

for (const [fixture, check] of [
  ['state-7', checkAltered],
  ['state-8', checkPlans],
  ['unique-options-1', checkCaselessUsers],
] as const)
  test(`${fixture}: the export is imported with its defaults, nulls and constraints`, async (t) => {
    const data = await temporaryDirectory(t)
    await startNodeProcess(t, data)
    const { code, err } = await runHoldfast(t, [
      'import',
      await extract(t, fixture, 'export'),
      '--table=altered',
      '--data-dir',
      data,
    ])
    assert.equal(code, 0, err)
    await withRedis(data, {}, (redis) => withDatabase(redis, (db) => check(db, 'altered')))
  })

test('state-3: placement, pins, snapshots and export remain usable', async (t) => {
  const data = await extract(t, 'state-3', 'data')
  rmSync(join(data, HOLD_FILE))
  await startNodeProcess(t, data, [], { environment: environmentOf(FIXTURES['state-3'] ?? assert.fail()) })
  const cli = async (command: string, expectedCode = 0): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, [...command.split(' '), '--data-dir', data])
    assert.equal(code, expectedCode, err)
    return out + err
  }
  assert.match(await cli('upgrade status'), new RegExp(`^cluster version ${CLUSTER_VERSION_MAX}$`, 'm'))
  await checkState(data)
  assert.match(await cli('cluster show'), /3 +fixture +3001 +0-3000\n/)
  assert.equal(JSON.parse(await cli('cluster show --json')).isBalancingPaused, true)
  assert.match(await cli('snapshot drop notes pinned --database tenant', 1), /pin/)

  const [directory = ''] = globSync('snapshots/*/1', { cwd: data })
  await cli(`snapshot restore --from ${join(data, directory)} --to by_url --to-database tenant`)
  await cli(`snapshot restore notes ${STATE_TAIL_MARKER} --database tenant --to tail --to-database tenant`)
  await cli('snapshot restore dropped kept')
  await cli(`import ${await extract(t, 'state-3', 'export')} --table imported --database tenant`)
  await withClients(data, async (_redis, milvus) => {
    assert.deepEqual(await readNotes(milvus, 'by_url'), NOTES_AT_SNAPSHOT)
    for (const name of ['tail', 'imported']) assert.deepEqual(await readNotes(milvus, name), NOTES_AT_END)
    await succeeded(milvus.loadCollection({ collection_name: 'dropped' }))
    const found = await succeeded(
      milvus.get({ collection_name: 'dropped', ids: [7], output_fields: ['vector'] }),
    )
    assert.deepEqual(found.data, [{ id: '7', vector: [7, 1] }])
  })
})

test('state-10: the stored copy rate overrides the option until an operator resets it', async (t) => {
  const data = await extract(t, 'state-10', 'data')
  await startNodeProcess(t, data, ['--copy-rate', 'unlimited', '--max-log-history', '0'])
  const cli = async (command: string, expectedCode = 0): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, [...command.split(' '), '--data-dir', data])
    assert.equal(code, expectedCode, err)
    return out + err
  }
  assert.match(
    await cli('cluster set-copy-rate 100KiB', 1),
    /must be default, unlimited, or a size .* from 1MiB/,
  )
  assert.equal(JSON.parse(await cli('cluster show --json')).copyRate, 5 * 2 ** 20)
  assert.match(await cli('status'), /^copy rate: 5\.00 MiB\/s \(set for the cluster\)$/m)
  assert.match(await cli('cluster set-copy-rate 20MiB'), /^copy rate of each node: 20\.0 MiB\/s$/m)
  assert.match(await cli('cluster set-copy-rate default'), /^each node uses its copy-rate option$/m)
  assert.deepEqual(JSON.parse(await cli('status --json')).copyRate, {
    bytesPerSecond: null,
    source: 'option',
  })
})
