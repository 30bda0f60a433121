/** `holdfast drill restore`, with a directory as the object store. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import type { RestoreDrillReport } from '../../../src/drills/restore-report.ts'
import { type Database, open } from '../../../src/index.ts'
import { manifestObject } from '../../../src/server/backup/format/backup-objects.ts'
import { decodeManifest, encodeManifest, indexFilesOf } from '../../../src/server/backup/format/manifest.ts'
import { ARCHIVES, environmentOf, FIXTURES } from '../../compatibility/fixtures/contents.ts'
import { extract } from '../extract-fixture.ts'
import { runHoldfast, type SpawnOptions, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { fingerprintOf, historiesIn, stallReads } from './stored-objects.ts'

const OPTIONS = { timeout: 240_000 }

/** Runs a drill, and checks that it leaves the store unchanged and removes its scratch directory. */
async function drill(
  t: TestContext,
  store: string,
  words: readonly string[] = [],
  options: SpawnOptions = {},
) {
  const [scratch, before] = [await temporaryDirectory(t), await fingerprintOf(store)]
  const result = await runHoldfast(
    t,
    ['drill', 'restore', '--from', store, '--scratch-dir', scratch, ...words],
    options,
  )
  assert.deepEqual(await fingerprintOf(store), before)
  assert.deepEqual(await readdir(scratch), [])
  return result
}

async function passes(
  t: TestContext,
  store: string,
  words: readonly string[] = [],
  options: SpawnOptions = {},
): Promise<RestoreDrillReport> {
  const { code, out, err } = await drill(t, store, ['--json', ...words], options)
  assert.equal(code, 0, out + err)
  return JSON.parse(out) as RestoreDrillReport
}

async function backUp(db: Database): Promise<string> {
  for (;;) {
    const backup = await db.backup({}).catch((error: Error & { code: string }) => {
      if (error.code !== 'backupInProgress') throw error
    })
    if (backup !== undefined) return backup.name
    await setTimeout(50)
  }
}

/** A store with a backup of three tables and one key, and an archive with a further row and key. */
async function createStore(t: TestContext, settings: Record<string, string | number> = {}) {
  const root = await temporaryDirectory(t)
  const store = join(root, 'store')
  await mkdir(store)
  await using db = await open({
    dataDir: join(root, 'data'),
    password: 'the production password',
    onLog: () => {},
    settings: { 'backup-to': store, 'archive-interval': '10m', ...settings },
  })
  const docs = await db.tables.create('docs', { id: 'string', dimension: 2, analyzer: 'english' })
  await docs.upsert(
    Array.from({ length: 200 }, (_, at) => ({ id: `d${at}`, vector: [at, 1], text: `word ${at}` })),
  )
  const orders = await db.tables.create('orders', {
    id: 'string',
    schema: { tenant: 'string' },
    shardBy: 'tenant',
  })
  for (let at = 0; at < 20; at++) await orders.upsert([{ id: `o${at}`, tenant: `t${at}` }])
  await (await db.tables.create('cold', { id: 'string', dimension: 2 })).upsert([{ id: 'c', vector: [1, 2] }])
  await db.tables.get('cold').release()
  await db.keys.set('in the backup', '1')
  const name = await backUp(db)
  await docs.upsert([{ id: 'archived', vector: [1, 1], text: 'word' }])
  await db.keys.set('in the archive', '1')
  return { root, store, name, writtenMs: Date.now() }
}

test(
  'a drill restores an encrypted backup of several groups with its archive, and checks each table',
  OPTIONS,
  async (t) => {
    const key = 'ab'.repeat(32)
    const { root, store, name, writtenMs } = await createStore(t, { groups: 3, 'backup-key': key })
    const keyFile = join(root, 'key')
    await writeFile(keyFile, key)
    // The options of a production node must not reach the drill's node.
    const environment = {
      HOLDFAST_BACKUP_TO: store,
      HOLDFAST_ARCHIVE_INTERVAL: '100ms',
      HOLDFAST_JOIN: '127.0.0.1:1',
    }
    const startedMs = Date.now()
    const report = await passes(t, store, ['--key-file', keyFile], { environment })
    assert.deepEqual([report.backup, report.keys, report.groups.length], [name, 2, 4])
    assert.ok(
      Date.parse(report.reached) >= writtenMs && report.ageMs >= startedMs - Date.parse(report.reached),
    )
    assert.ok(report.firstReadMs >= report.restoreMs && report.restoreMs > 0)
    assert.deepEqual(
      report.tables.map((table) => [
        table.name,
        table.shards,
        table.rows,
        table.searches?.map(({ hits }) => hits),
      ]),
      [
        ['docs', 1, 201, [10, 10]],
        ['orders', 16, 20, []],
        ['cold', 1, 1, [1]],
      ],
    )
    const alone = await drill(t, store, ['--key-file', keyFile, '--name', name])
    t.diagnostic(alone.err + alone.out)
    assert.match(alone.out, /1 key, 3 tables[^]*default.docs +1 +200 [^]*PASSED/)
    const keyless = await drill(t, store)
    assert.deepEqual([keyless.code, /backupKeyMismatch/.test(keyless.err)], [1, true])
  },
)

test('a drill needs no write access to the store', {
  ...OPTIONS,
  skip: process.platform !== 'linux',
}, async (t) => {
  const { store } = await createStore(t)
  execFileSync('chmod', ['-R', 'a-w', store])
  // Without these capabilities, the permissions apply to root too.
  const launcher = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-fowner'] : []
  try {
    const write = await runHoldfast(t, ['store', 'check', store], { launcher })
    assert.equal(write.code, 1, 'the store is read-only')
    assert.equal((await passes(t, store, [], { launcher })).keys, 2)
  } finally {
    execFileSync('chmod', ['-R', 'u+w', store])
  }
})

test('a drill exits with 1 on each kind of damage', OPTIONS, async (t) => {
  const { root, store, name } = await createStore(t)
  const intact = join(root, 'intact')
  await cp(store, intact, { recursive: true })
  const path = join(store, manifestObject(name))
  const manifest = decodeManifest(await readFile(path), store, manifestObject(name))
  const archived = globSync(join(store, 'log', '*', '[0-9]*')).sort()
  const groups = manifest.groups.map((group) => ({ ...group, digest: '0'.repeat(64) }))
  const DAMAGE: readonly (readonly [RegExp, () => Promise<unknown>])[] = [
    [
      /it is missing/,
      () => rm(join(store, 'runs', manifest.groups[1]?.runs[0]?.id as string), { recursive: true }),
    ],
    [/expected \d+ with 0{64}/, () => writeFile(path, encodeManifest({ ...manifest, groups }, null))],
    [/the manifest is unreadable/, () => writeFile(path, 'garbage')],
    [/log\/\S+ in \S+ is corrupt/, () => writeFile(archived.at(-1) as string, 'garbage')],
    [/but no backup to replay it on/, () => rm(join(store, 'backups'), { recursive: true })],
  ]
  for (const [reported, damage] of DAMAGE) {
    await damage()
    const { code, out, err } = await drill(t, store)
    assert.equal(code, 1, out + err)
    assert.match(out + err, reported)
    await rm(store, { recursive: true })
    await cp(intact, store, { recursive: true })
  }
})

test(
  'a drill fails on a damaged backup that the archive makes up for, and a start does not',
  OPTIONS,
  async (t) => {
    const root = await temporaryDirectory(t)
    const store = join(root, 'store')
    await mkdir(store)
    const settings = { 'backup-to': store, 'archive-interval': '10m', 'restore-if-empty': true, groups: 1 }
    const db = await open({ dataDir: join(root, 'first'), onLog: () => {}, settings })
    while ((await historiesIn(store)).length === 0) await setTimeout(50)
    await db.keys.set('in the backup', '1')
    const object = manifestObject(await backUp(db))
    await db.keys.set('in the archive', '1')
    await db.close()
    const { groups } = decodeManifest(await readFile(join(store, object)), store, object)
    await rm(join(store, 'runs', groups[1]?.runs.at(-1)?.id as string), { recursive: true })
    assert.equal((await runHoldfast(t, ['backup', 'verify', '--from', store])).code, 1)

    const { code, out } = await drill(t, store)
    assert.equal(code, 1)
    assert.match(out, /2 keys[^]*FAILED: backup \S+ .* it is missing/)
    await using restored = await open({ dataDir: join(root, 'second'), onLog: () => {}, settings })
    assert.deepEqual(
      [await restored.keys.get('in the backup'), await restored.keys.get('in the archive')],
      ['1', '1'],
    )
  },
)

test('a drill reports a damaged index file, although the tables work without it', OPTIONS, async (t) => {
  for (const [fixture, contents] of Object.entries(FIXTURES).toReversed()) {
    const store = await extract(t, fixture, 'backup')
    const name = (await readdir(join(store, 'backups'))).sort().at(-1) as string
    const object = manifestObject(name)
    const [file] = indexFilesOf(decodeManifest(await readFile(join(store, object)), store, object))
    if (file === undefined) continue
    await rm(join(store, 'runs', file.run.id), { recursive: true })
    const { code, out } = await drill(t, store, [], { environment: environmentOf(contents) })
    assert.deepEqual([code, out.match(/FAILED.{12}/g)], [1, ['FAILED: index file']])
    return
  }
  assert.fail('no fixture has an index file')
})

test(
  'an interrupted drill removes its directory, and the next one removes that of a killed drill',
  OPTIONS,
  async (t) => {
    const { store } = await createStore(t)
    const scratch = await temporaryDirectory(t)
    const words = ['drill', 'restore', '--from', store, '--scratch-dir', scratch]
    const stalled = await stallReads(t)
    const restoring = startHoldfast(t, words, stalled.spawn)
    await stalled.reached()
    assert.equal((await readdir(scratch)).length, 1)
    restoring.kill('SIGINT')
    // The read is still stalled, so only the second signal can end the process.
    restoring.kill('SIGTERM')
    assert.deepEqual([(await restoring.exited).code, await readdir(scratch)], [130, []])

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const checking = startHoldfast(t, words)
      await checking.waitForOutput(/comparing the node's groups/, 'err')
      checking.kill(signal)
      const { code } = await checking.exited
      assert.deepEqual([code, (await readdir(scratch)).length], signal === 'SIGTERM' ? [130, 0] : [null, 1])
    }
    assert.deepEqual([(await runHoldfast(t, words)).code, await readdir(scratch)], [0, []])
  },
)

for (const [fixture, contents] of Object.entries(FIXTURES))
  test(`${fixture}: the backup passes a drill`, OPTIONS, async (t) => {
    const report = await passes(t, await extract(t, fixture, 'backup'), [], {
      environment: environmentOf(contents),
    })
    assert.ok(report.groups.some(({ records }) => records > 0))
  })

for (const [name, contents] of Object.entries(ARCHIVES))
  test(`${name}: the archive passes a drill`, OPTIONS, async (t) => {
    const directory = await temporaryDirectory(t)
    execFileSync('tar', [
      '-xzf',
      join(import.meta.dirname, `../../compatibility/fixtures/${name}.tar.gz`),
      '-C',
      directory,
    ])
    const report = await passes(t, join(directory, 'store'), [], { environment: environmentOf(contents) })
    assert.ok(report.archiveObjects > 0)
  })
