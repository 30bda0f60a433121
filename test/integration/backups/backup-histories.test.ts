/** The backup commands on real data directories that were copied, moved and restored, and on a damaged archive. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { cp, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { runProgram } from '../../../src/cli/program.ts'
import { type Database, open } from '../../../src/index.ts'
import { untilArchived } from '../../support/until-archived.ts'
import { startHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const OPTIONS = { timeout: 180_000 }

/** Returns both output streams. A null `code` accepts any exit code. */
async function holdfast(code: number | null, ...words: readonly string[]): Promise<string> {
  let text = ''
  const write = (part: string): void => void (text += part)
  const context = {
    environment: {},
    processId: process.pid,
    write,
    writeError: write,
    exit: () => assert.fail(),
  }
  const found = await runProgram(words, context)
  assert.equal(found, code ?? found, text)
  return text
}

async function prepare(t: TestContext) {
  const directory = await temporaryDirectory(t)
  const path = (name: string): string => join(directory, name)
  await mkdir(path('store'))
  await writeFile(path('key'), '17'.repeat(32))
  const settings = { 'backup-to': path('store'), 'archive-interval': '200ms', 'backup-key-file': path('key') }
  const using = async <Result>(
    name: string,
    work: (db: Database) => Promise<Result>,
    more = {},
  ): Promise<Result> => {
    const db = await open({
      dataDir: path(name),
      listen: { redis: 0, http: 0 },
      settings: { ...settings, ...more },
    })
    try {
      await untilArchived(path(name))
      return await work(db)
    } finally {
      await db.close()
    }
  }
  const from = ['--from', path('store'), '--key-file', path('key')]
  const restore = (code: number, name: string, ...flags: readonly string[]): Promise<string> =>
    holdfast(code, 'backup', 'restore', ...from, '--data-dir', path(name), ...flags)
  const follow = async (name: string) => {
    const standby = startHoldfast(t, ['backup', 'restore', '--follow', ...from, '--data-dir', path(name)])
    await standby.waitForOutput(/current to/, 'err')
    return standby
  }
  const promote = (code: number, name: string, ...flags: readonly string[]): Promise<string> =>
    holdfast(code, 'backup', 'promote', '--data-dir', path(name), ...flags)
  /** Opens the directory without the backup location. */
  const counterOf = async (name: string): Promise<unknown> => {
    const db = await open({ dataDir: path(name) })
    const value = await db.keys.command('GET', 'n')
    await db.close()
    return Number(value)
  }
  return { path, using, from, restore, follow, promote, counterOf }
}

test(
  'a moved directory keeps its history, a copy and a restore branch, and no revision repeats',
  OPTIONS,
  async (t) => {
    const { path, using, from, restore } = await prepare(t)
    await using('first', (db) => db.keys.set('k', 'early'))
    await restore(0, 'early')
    await rename(path('first'), path('moved'))
    const stale = await using('moved', (db) => db.keys.set('k', 'original').then(() => db.keys.revision('k')))
    const [id = '', ...others] = globSync('*', { cwd: path('store/log') })
    assert.deepEqual(others, [])

    await cp(path('moved'), path('copy'), { recursive: true })
    await using('copy', async (db) => {
      await db.keys.set('k', 'copy')
      assert.match(
        await holdfast(null, 'doctor', '--data-dir', path('copy')),
        new RegExp(`backups left history ${id}`),
      )
    })
    await using('moved', (db) => db.keys.set('other', 'after the fork'))
    assert.match(
      await restore(1, 'chosen'),
      new RegExp(`--cluster ${id} .* or --cluster \\w{32} .*branched from ${id}`),
    )
    assert.match(await restore(0, 'chosen', '--cluster', id), /was succeeded by .* is a copy/)
    assert.equal(await using('chosen', (db) => db.keys.get('k')), 'original')
    assert.match(
      await holdfast(0, 'backup', 'history', ...from),
      new RegExp(`branched from ${id} .* was restored`),
    )

    await using('early', async (db) => {
      await db.keys.set('k', 'restored')
      const commit = async (revision: number | null) =>
        (await db.atomic().check('k', revision).set('k', 'checked').commit()).ok
      assert.deepEqual([await commit(stale), await commit(await db.keys.revision('k'))], [false, true])
    })
  },
)

test(
  'restores into a running cluster, promotion and verification report what they reach',
  OPTIONS,
  async (t) => {
    const { path, using, from, restore, follow } = await prepare(t)
    await using('data', async (db) => {
      const { keys } = db
      const fields = Array.from({ length: 600 }, (_, at) => `f${at}`)
      await db.tables.create('items', { dimension: 2 })
      await keys.command('MSET', 'lost', 'old', 'live', 'old')
      for (const key of ['{a}lost', 'live}set']) await keys.command('SADD', key, ...fields)
      await keys.command('RPUSH', 'list', 'a', 'b')
      await db.queues.get('jobs').add(1)
      await keys.command('SADD', 'expired', 'a')
      await untilArchived(path('data'))
      await keys.command('PEXPIRE', 'expired', 50)
      const at = new Date().toISOString()
      while ((await keys.command('EXISTS', 'expired')) === 1) await untilArchived(path('data'))
      await untilArchived(path('data'))
      await keys.command('FLUSHALL')
      await keys.command('MSET', 'live', 'new', 'live}set', 'new')
      await untilArchived(path('data'))
      assert.match(await restore(0, 'data', '--at', at, '--prefix', ''), /restored 4 keys .* own names/)
      assert.deepEqual(await keys.command('MGET', 'lost', 'live', 'live}set'), ['old', 'new', 'new'])
      assert.deepEqual([await keys.command('SCARD', '{a}lost'), await keys.command('DBSIZE')], [600, 6])
      const late = await restore(0, 'data', '--at', '2200-01-01', '--table', 'default.items', '--to', 'again')
      assert.match(late, /is in the future.*replays FLUSHALL.*as table \S*again/s)

      const standby = await follow('standby')
      standby.kill('SIGKILL')
      await standby.exited
      await keys.set('k', 'after the standby stopped')
      await untilArchived(path('data'))
      assert.match(
        await holdfast(0, 'backup', 'promote', '--data-dir', path('standby')),
        /reached \S+, \S+ ago\n.*may still be running/,
      )
    })
    await writeFile(path('wrong'), '18'.repeat(32))
    const verified = await holdfast(
      1,
      'backup',
      'verify',
      '--from',
      path('store'),
      '--key-file',
      path('wrong'),
    )
    assert.equal(verified.match(/6011/g)?.length, 2)
    await rm(globSync(path('store/log/*/*')).toSorted().at(-2) ?? '')
    assert.match(await holdfast(1, 'backup', 'history', ...from), /DAMAGED: 1 archive object /)
    assert.equal(await using('standby', (db) => db.keys.get('k')), 'after the standby stopped')
  },
)

test(
  'standbys and restores follow a copy that replaced its original, and a restore at each boot',
  OPTIONS,
  async (t) => {
    const { path, using, restore, follow, promote, counterOf } = await prepare(t)
    await using('data', (db) => db.keys.command('INCR', 'n'))
    const beforeCopy = new Date().toISOString()
    await follow('running')
    await cp(path('running'), path('stopped'), { recursive: true })
    await cp(path('data'), path('copy'), { recursive: true })
    await rm(path('data'), { recursive: true })
    await using('copy', (db) => db.keys.command('INCRBY', 'n', 25))
    for (const name of ['running', 'stopped']) {
      await promote(0, name)
      assert.equal(await counterOf(name), 26)
    }
    for (const expected of [27, 28, 29]) {
      await restore(0, 'data')
      assert.equal(await using('data', (db) => db.keys.command('INCR', 'n')), expected)
      await rm(path('data'), { recursive: true })
    }
    await restore(0, 'early', '--at', beforeCopy)
    assert.equal(await counterOf('early'), 1)
  },
)

test('a stale copy alerts, and promotion and verification take --cluster', OPTIONS, async (t) => {
  const { path, using, from, restore, follow, promote, counterOf } = await prepare(t)
  await using('data', (db) => db.keys.command('INCR', 'n'))
  const [id = ''] = globSync('*', { cwd: path('store/log') })
  await follow('standby')
  await cp(path('standby'), path('stopped'), { recursive: true })
  await cp(path('data'), path('copy'), { recursive: true })
  await using('data', (db) => db.keys.command('INCR', 'n'))
  await writeFile(path('other'), '18'.repeat(32))
  await using(
    'copy',
    async (db) => {
      await db.keys.command('INCRBY', 'n', 10)
      const metrics = await fetch(`http://127.0.0.1:${db.endpoints.http?.port}/metrics`)
      assert.match(await metrics.text(), /^holdfast_backup_rival_histories\S* 1$/m)
    },
    { 'backup-key-file': path('other') },
  )
  const copyId = globSync('*', { cwd: path('store/log') }).find((one) => one !== id) ?? ''
  assert.match(await restore(1, 'restored'), /several clusters/)
  for (const name of ['standby', 'stopped'])
    assert.match(await promote(1, name), /has branched; choose --cluster/)
  assert.match(await promote(1, 'standby', '--cluster', copyId), /cannot follow .* key/)
  await promote(0, 'standby', '--cluster', id)
  await promote(0, 'stopped', '--cluster', copyId, '--key-file', path('other'))
  assert.deepEqual([await counterOf('standby'), await counterOf('stopped')], [2, 11])

  const verify = (code: number, ...flags: string[]) => holdfast(code, 'backup', 'verify', ...from, ...flags)
  assert.match(await verify(0), /state hash matches.*requires the encryption key/s)
  assert.doesNotMatch(await verify(0, '--cluster', id), /requires the encryption key/)
  assert.match(await verify(1, '--cluster', copyId), /6011/)
  assert.match(await verify(1, '--cluster', 'none'), /no backup of cluster none/)
})
