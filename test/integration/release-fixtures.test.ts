/** Data directories, backups, snapshots and exports of earlier releases open with every value intact (test/compatibility/fixtures). */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, globSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { CLUSTER_VERSION_MAX } from '../../src/base/format-versions.ts'
import { withClients, withDatabase, withRedis } from '../compatibility/fixtures/clients.ts'
import { ARCHIVES, environmentOf, FIXTURES } from '../compatibility/fixtures/contents.ts'
import {
  ARTICLES_AT_END,
  ARTICLES_AT_SNAPSHOT,
  readArticles,
} from '../compatibility/fixtures/format-4-data.ts'
import {
  checkState,
  NOTES_AT_END,
  NOTES_AT_SNAPSHOT,
  readNotes,
  STATE_TAIL_MARKER,
} from '../compatibility/fixtures/state-3.ts'
import { checkAltered } from '../compatibility/fixtures/state-7.ts'
import { checkPlans } from '../compatibility/fixtures/state-8.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from './holdfast-process.ts'
import { succeeded } from './milvus-client.ts'

async function extract(t: TestContext, fixture: string, name: string): Promise<string> {
  const directory = await temporaryDirectory(t)
  const archive = join(import.meta.dirname, '../compatibility/fixtures', fixture, `${name}.tar.gz`)
  execFileSync('tar', ['-xzf', archive, '-C', directory])
  return join(directory, name)
}

function containsTail(directory: string, marker: string): boolean {
  return readdirSync(directory, { recursive: true, withFileTypes: true }).some(
    (entry) => entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes(marker),
  )
}

for (const [fixture, contents] of Object.entries(FIXTURES)) {
  const options = { environment: environmentOf(contents) }

  test(`${fixture}: the data directory opens and its WAL tail is replayed`, async (t) => {
    const data = await extract(t, fixture, 'data')
    assert(containsTail(join(data, 'log'), contents.tailMarker))
    assert(!containsTail(join(data, 'engines'), contents.tailMarker))
    await startNodeProcess(t, data, [], options)
    await contents.check(data)
  })

  test(`${fixture}: the backup is restored`, async (t) => {
    const from = pathToFileURL(await extract(t, fixture, 'backup')).href
    const data = join(await temporaryDirectory(t), 'restored')
    const words = ['backup', 'restore', '--from', from, '--data-dir', data]
    const { code, err } = await runHoldfast(t, words, options)
    assert.equal(code, 0, err)
    // A backup contains only snapshot metadata, so copy the snapshot objects as docs/operations/backups.md tells the operator to.
    const snapshots = join(await extract(t, fixture, 'data'), 'snapshots')
    if (existsSync(snapshots)) cpSync(snapshots, join(data, 'snapshots'), { recursive: true })
    await startNodeProcess(t, data, [], options)
    await contents.check(data)
  })
}

for (const [name, contents] of Object.entries(ARCHIVES))
  test(`${name}: the archive replays to the moment before its FLUSHALL`, async (t) => {
    const directory = await temporaryDirectory(t)
    const fixture = join(import.meta.dirname, `../compatibility/fixtures/${name}.tar.gz`)
    execFileSync('tar', ['-xzf', fixture, '-C', directory])
    const [from, data] = [['--from', join(directory, 'store')], join(directory, 'restored')]
    const options = { environment: environmentOf(contents) }
    const history = await runHoldfast(t, ['backup', 'history', ...from], options)
    const at =
      [...history.out.matchAll(/FLUSHALL +(\S+)/g)].at(-1)?.[1] ?? assert.fail(history.out + history.err)
    const { code, err } = await runHoldfast(
      t,
      ['backup', 'restore', ...from, '--data-dir', data, '--at', at],
      options,
    )
    assert.equal(code, 0, err)
    await startNodeProcess(t, data, [], options)
    await contents.check(data)
  })

for (const fixture of ['format-4', 'format-5', 'format-6', 'format-7'])
  test(`${fixture}: the snapshot is restored and the export is imported`, async (t) => {
    const data = await extract(t, fixture, 'data')
    await startNodeProcess(t, data)
    for (const command of [
      'snapshot restore articles base --to restored --to-database library',
      `import ${await extract(t, fixture, 'export')} --collection imported`,
    ]) {
      const { code, err } = await runHoldfast(t, [
        ...command.split(' '),
        '--database=library',
        '--data-dir',
        data,
      ])
      assert.equal(code, 0, err)
    }
    await withRedis(data, {}, async (redis) => {
      assert.deepEqual(await readArticles(redis, 'restored'), ARTICLES_AT_SNAPSHOT)
      assert.deepEqual(await readArticles(redis, 'imported'), ARTICLES_AT_END)
    })
  })

for (const [fixture, check] of [
  ['state-7', checkAltered],
  ['state-8', checkPlans],
] as const)
  test(`${fixture}: the export is imported with its defaults and nulls`, async (t) => {
    const data = await temporaryDirectory(t)
    await startNodeProcess(t, data)
    const { code, err } = await runHoldfast(t, [
      'import',
      await extract(t, fixture, 'export'),
      '--collection=altered',
      '--data-dir',
      data,
    ])
    assert.equal(code, 0, err)
    await withRedis(data, {}, (redis) => withDatabase(redis, (db) => check(db, 'altered')))
  })

test('state-3: the version hold, placement, pins, snapshots and export remain usable', async (t) => {
  const data = await extract(t, 'state-3', 'data')
  await startNodeProcess(t, data, [], { environment: environmentOf(FIXTURES['state-3'] ?? assert.fail()) })
  const cli = async (command: string, expectedCode = 0): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, [...command.split(' '), '--data-dir', data])
    assert.equal(code, expectedCode, err)
    return out + err
  }
  assert.match(await cli('upgrade status'), /^cluster version 3\b.*\n.*\nfixture +\S+ +3\n/)
  assert.match(await cli('upgrade release'), new RegExp(`^cluster version ${CLUSTER_VERSION_MAX}$`, 'm'))
  await checkState(data)
  assert.match(await cli('cluster show'), /3 +fixture +3001 +0-3000\n/)
  assert.equal(JSON.parse(await cli('cluster show --json')).isBalancingPaused, true)
  assert.match(await cli('snapshot drop notes pinned --database tenant', 1), /pin/)

  const [directory = ''] = globSync('snapshots/*/1', { cwd: data })
  await cli(`snapshot restore --from ${join(data, directory)} --to by_url --to-database tenant`)
  await cli(`snapshot restore notes ${STATE_TAIL_MARKER} --database tenant --to tail --to-database tenant`)
  await cli('snapshot restore dropped kept')
  await cli(`import ${await extract(t, 'state-3', 'export')} --collection imported --database tenant`)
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
