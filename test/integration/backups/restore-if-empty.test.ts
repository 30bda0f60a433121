/**
 * `restore-if-empty` with real processes and directories, and a directory as the object store. The simulator covers the faults of the
 * lease: see sim/backup/handover-scenarios.test.ts.
 */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, globSync } from 'node:fs'
import { cp, mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { connect, type Database, type OpenOptions, open } from '../../../src/index.ts'
import {
  ANY_PORTS,
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { fingerprintOf, historiesIn, stallReads } from './stored-objects.ts'

type Settings = NonNullable<OpenOptions['settings']>

const OPTIONS = { timeout: 240_000 }
const KEY = 'ab'.repeat(32)

async function prepare(t: TestContext, common: Settings) {
  // Hooks run in order, and an instance that is still open writes to the directory.
  const opened: Database[] = []
  t.after(() => Promise.allSettled(opened.map((db) => db.close())))
  const root = await temporaryDirectory(t)
  const store = join(root, 'store')
  await mkdir(store)
  let count = 0
  const volume = (): string => join(root, `volume-${++count}`)
  const settings = { 'backup-to': store, 'restore-if-empty': true, ...common }
  const logs: string[] = []
  const start = async (more: Settings = {}, options: Partial<OpenOptions> = {}): Promise<Database> => {
    const onLog: OpenOptions['onLog'] = ({ message }) => void logs.push(message)
    const db = await open({ dataDir: volume(), settings: { ...settings, ...more }, onLog, ...options })
    opened.push(db)
    return db
  }
  /** Runs one instance, which appends `item` to a list. Returns the list. */
  const append = async (item: string, more: Settings = {}): Promise<unknown> => {
    const db = await start(more)
    await db.keys.command('RPUSH', 'list', item)
    const list = await listOf(db)
    await db.close()
    return list
  }
  /** Checks that a start is refused, and changes neither the store nor the directory. Returns the error's message. */
  const refusal = async (code: string, more: Settings = {}): Promise<string> => {
    const [dataDir, before] = [volume(), await fingerprintOf(store)]
    const error = await rejectionOf(start(more, { dataDir }))
    assert.equal(error.code, code, error.message)
    assert.deepEqual(await fingerprintOf(store), before)
    assert.deepEqual(globSync('*', { cwd: dataDir }), [])
    return error.message
  }
  const flags = Object.entries(settings).map(([name, value]) =>
    value === true ? `--${name}` : `--${name}=${value}`,
  )
  return { root, store, volume, flags, logs, start, append, refusal }
}

function rejectionOf(starting: Promise<Database>): Promise<Error & { code: string; hint: string }> {
  return starting.then(
    () => assert.fail('the node started'),
    (thrown: unknown) => thrown as Error & { code: string; hint: string },
  )
}

function listOf(db: Database): Promise<unknown> {
  return db.keys.command('LRANGE', 'list', '0', '-1')
}

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  const signal = AbortSignal.timeout(60_000)
  while (!(await holds())) await setTimeout(20, null, { signal })
}

async function connectTo(t: TestContext, directory: string): Promise<Database> {
  const { redis } = await readEndpointsJson(directory)
  const db = await connect(`holdfast://127.0.0.1:${redis.port}`)
  t.after(() => db.close())
  return db
}

for (const [name, settings] of [
  ['with the default options', {}],
  [
    'with a key, and no time to drain',
    { 'archive-interval': '10m', 'backup-key': KEY, 'drain-timeout': '0s' },
  ],
] as const)
  test(
    `${name}, each instance has every write of those that stopped, and no start takes a backup`,
    OPTIONS,
    async (t) => {
      const { store, append, logs } = await prepare(t, settings)
      assert.deepEqual(await append('a'), ['a'])
      const backups = await readdir(join(store, 'backups'))
      assert.deepEqual(await append('b', { 'node-id': 'renamed' }), ['a', 'b'])
      assert.deepEqual(await append('c'), ['a', 'b', 'c'])
      assert.deepEqual(await readdir(join(store, 'backups')), backups)
      assert.equal(logs.filter((message) => message.includes('starting empty')).length, 1)
    },
  )

test(
  'a snapshot outlasts its instance without a snapshot-store, and a successor deletes it',
  OPTIONS,
  async (t) => {
    const { start, store } = await prepare(t, {})
    const first = await start()
    const notes = await first.tables.create('notes', { schema: { body: 'string' } })
    await notes.insert([{ id: 1, body: 'kept' }])
    await first.snapshots.create('notes', 'before')
    await until(async () => (await first.snapshots.describe('notes', 'before')).state === 'COMMITTED')
    assert.equal(globSync('snapshots/**/*manifest*', { cwd: store }).length, 1)
    await notes.delete([1])
    await first.close()

    const next = await start()
    const restored = await next.snapshots.restore({ table: 'notes', snapshot: 'before' }, 'restored')
    assert.deepEqual(await restored.get([1]), [{ id: 1, body: 'kept' }])

    await next.snapshots.drop('notes', 'before')
    const manifests = (): string[] => globSync('snapshots/**/*manifest*', { cwd: store })
    await until(() => next.snapshots.collectGarbage().then(() => manifests().length === 0))
  },
)

test(
  'a new instance takes over from a running one, which refuses calls and is not ready until the new one stops',
  OPTIONS,
  async (t) => {
    const { volume, flags, start } = await prepare(t, {})
    const data = volume()
    const node = await startNodeProcess(t, data, flags)
    const old = await connectTo(t, data)
    await old.keys.command('RPUSH', 'list', 'server')
    const next = await start()
    await assert.rejects(old.keys.set('late', '1'), /another instance has taken over/)
    const ready = await fetch(`http://127.0.0.1:${(await readEndpointsJson(data)).http.port}/readyz`)
    assert.deepEqual([ready.status, /taken over/.test(await ready.text())], [503, true])
    node.kill('SIGTERM')
    assert.equal((await node.exited).code, 0, node.err())

    const users = await next.tables.create('users', { id: 'auto', schema: { name: 'string' } })
    await next.keys.command('RPUSH', 'list', 'library')
    const last = await start()
    await last.keys.command('RPUSH', 'list', 'last')
    for (const call of [
      () => users.insert([{ name: 'late' }]),
      () => users.count(),
      () => next.keys.set('late', '1'),
    ])
      await assert.rejects(call, { code: 'instanceReplaced' })
    const { ok, problems } = await next.health()
    assert.deepEqual([ok, problems.map(({ code }) => code)], [false, ['instanceReplaced']])
    await (await last.tables.create('users', { id: 'auto', schema: { name: 'string' } })).insert([
      { name: 'last' },
    ])
    await last.close()
    await until(async () => (await next.health()).ok)
    assert.deepEqual([await listOf(next), await users.count()], [['server', 'library', 'last'], 1])
    await next.close()
  },
)

test(
  'a host that returns with its directory serves the newest data, and keeps the old',
  OPTIONS,
  async (t) => {
    const { volume, start, append } = await prepare(t, {})
    const dataDir = volume()
    const first = await start({}, { dataDir })
    await first.keys.command('RPUSH', 'list', 'a')
    await first.close()
    await append('b')
    assert.deepEqual(await listOf(await start({}, { dataDir })), ['a', 'b'])
    assert.equal((await readdir(join(dataDir, 'evidence'))).length, 1)
  },
)

test(
  'a directory of another cluster is refused, and restore-cluster lets it replace the data',
  OPTIONS,
  async (t) => {
    const { store, volume, start, append } = await prepare(t, {})
    await append('a')
    const dataDir = volume()
    const built = await open({ dataDir })
    await built.keys.command('RPUSH', 'list', 'built')
    await built.close()
    const before = await fingerprintOf(store)
    const { message, hint } = await rejectionOf(start({}, { dataDir }))
    assert.match(message, /belongs to cluster/)
    assert.deepEqual(await fingerprintOf(store), before)
    await (await start({ 'restore-cluster': /restore-cluster (\w+)/.exec(hint)?.[1] }, { dataDir })).close()
    assert.deepEqual(await append('b'), ['built', 'b'])
  },
)

test('a node that had a volume begins to use the option', OPTIONS, async (t) => {
  const { volume, start, append } = await prepare(t, {})
  const dataDir = volume()
  const db = await start({ 'restore-if-empty': false }, { dataDir })
  await db.backup({})
  await db.keys.command('RPUSH', 'list', 'in no backup')
  await db.close()
  await (await start({}, { dataDir })).close()
  assert.deepEqual(await append('b'), ['in no backup', 'b'])
})

test('a start is refused if a node with a volume has written to the location since', OPTIONS, async (t) => {
  const { store, volume, start, append, refusal } = await prepare(t, {})
  await append('a')
  const dataDir = volume()
  const db = await start({ 'restore-if-empty': false }, { dataDir })
  await db.keys.command('RPUSH', 'list', 'on a volume')
  await db.backup({})
  await db.close()
  assert.match(await refusal('invalidConfiguration'), /several histories/)
  assert.match((await rejectionOf(start({}, { dataDir }))).message, /several histories/)
  await (await start({ 'restore-cluster': (await historiesIn(store)).at(-1) }, { dataDir })).close()
  assert.deepEqual(await append('b'), ['on a volume', 'b'])
})

test(
  'a start that has lost the password is refused, and the running instance serves on',
  OPTIONS,
  async (t) => {
    const { start } = await prepare(t, {})
    const listen = { redis: 0 }
    await start({}, { listen, password: 'a long enough password' })
    // An instance without a port needs no password, and does not make the location forget it.
    const running = await start()
    await assert.rejects(start({}, { listen }), { code: 'unsafeExposure' })
    await running.keys.set('still', 'serving')
    await start({ 'allow-no-password': true }, { listen })
    assert.equal(await (await start({}, { listen })).keys.get('still'), 'serving')
  },
)

test('a start whose port is in use is refused, and the running instance serves on', OPTIONS, async (t) => {
  const { volume, flags, start } = await prepare(t, {})
  const data = volume()
  await startNodeProcess(t, data, flags)
  const { redis, peer } = await readEndpointsJson(data)
  await assert.rejects(start({}, { listen: { redis: redis.port } }), { code: 'portInUse' })
  const ports = ['--redis-port=0', '--milvus-port=0', '--http-port=0', `--peer-port=${peer.port}`]
  const { err } = await runHoldfast(t, ['start', '--data-dir', volume(), ...ports, ...flags])
  assert.match(err, /is in use by another process; set by option peer-port/)
  await (await connectTo(t, data)).keys.set('still', 'serving')
})

test("the last writer's directory is not restored, and a shared database is", OPTIONS, async (t) => {
  const { volume, start, append } = await prepare(t, {})
  await append('a')
  const dataDir = volume()
  const db = await start({}, { dataDir, shared: true })
  assert.deepEqual(await db.keys.command('LRANGE', 'list', '0', '-1'), ['a'])
  await db.close()
  const kept = await open({ dataDir })
  await kept.keys.set('local', 'only here')
  await kept.close()
  assert.equal(await (await start({}, { dataDir })).keys.get('local'), 'only here')
})

test(
  'an unreachable or damaged store is refused by a start and by the drill, and nothing changes',
  OPTIONS,
  async (t) => {
    const { root, store, start, append, refusal } = await prepare(t, { 'backup-key': KEY })
    await append('a')
    const db = await start()
    const archived = (): string[] => globSync(join(store, 'log', '*', '[0-9]*')).sort()
    for (const item of 'bcd') await db.keys.command('RPUSH', 'list', item)
    await db.close()
    await refusal('bucketMissing', { 'backup-to': join(root, 'unmounted') })
    await refusal('backupKeyMismatch', { 'backup-key': 'cd'.repeat(32) })

    const intact = join(root, 'intact')
    await cp(store, intact, { recursive: true })
    const garble = (paths: readonly string[]) => Promise.all(paths.map((path) => writeFile(path, 'garbage')))
    const remove = (paths: readonly string[]) => Promise.all(paths.map((path) => rm(path)))
    const manifests = (): string[] => globSync(join(store, 'backups', '*')).sort()
    const DAMAGE = {
      'a corrupt manifest': () => garble(manifests()),
      'a missing manifest': () => remove(manifests()),
      'the whole archive': () => remove(archived()),
      'the end of the archive': () => remove(archived().slice(-1)),
      'the runs': () => remove(globSync(join(store, 'runs', '*', '*'))),
      'the last archive object': () => garble(archived().slice(-1)),
      'an archive object in the middle': () => remove(archived().slice(-2, -1)),
      'the start of the archive': () => remove(archived().slice(0, -1)),
    }
    for (const [what, damage] of Object.entries(DAMAGE)) {
      await damage()
      t.diagnostic(`${what}: ${await refusal('backupDamaged')}`)
      if (['a missing manifest', 'the whole archive'].includes(what)) {
        const { code, out, err } = await runHoldfast(t, ['drill', 'restore', '--from', store], {
          environment: { HOLDFAST_BACKUP_KEY: KEY },
        })
        assert.deepEqual([code, /it is missing/.test(out + err)], [1, true], out + err)
      }
      await rm(store, { recursive: true })
      await cp(intact, store, { recursive: true })
    }
    assert.deepEqual(await append('e'), 'abcde'.split(''))
  },
)

test(
  'a restore by hand undoes a mistake from before the last start, and generates no ID twice',
  OPTIONS,
  async (t) => {
    const { store, volume, start, append } = await prepare(t, { 'backup-keep': '1h' })
    const insert = async (db: Database) =>
      (await db.tables.create('users', { id: 'auto', schema: { name: 'string' } })).insert([{ name: 'one' }])
    const first = await start()
    await insert(first)
    await first.keys.command('RPUSH', 'list', 'kept')
    await first.close()
    const at = new Date().toISOString()
    const running = await start()
    await running.keys.command('RPUSH', 'list', 'mistake')
    const undone = await insert(running)

    const [dataDir, plain, late] = [volume(), volume(), volume()]
    const restored = await runHoldfast(t, [
      'backup',
      'restore',
      '--from',
      store,
      '--at',
      at,
      '--data-dir',
      dataDir,
    ])
    assert.equal(restored.code, 0, restored.err)
    for (const copy of [plain, late]) await cp(dataDir, copy, { recursive: true })
    await using withoutOption = await open({ dataDir: plain })
    assert.notDeepEqual(await insert(withoutOption), undone)

    const repaired = await start({}, { dataDir })
    await assert.rejects(running.keys.set('late', '1'), { code: 'instanceReplaced' })
    assert.notDeepEqual(await insert(repaired), undone)
    await repaired.close()
    assert.deepEqual(await append('next'), ['kept', 'next'])
    assert.deepEqual(
      await listOf(await start({}, { dataDir: late })),
      ['kept', 'next'],
      'a copy undoes nothing again',
    )
  },
)

test('after damage, the older state that the operator restores becomes the newest', OPTIONS, async (t) => {
  const { store, volume, start, append, refusal } = await prepare(t, {})
  const db = await start()
  await db.keys.command('RPUSH', 'list', 'backed up')
  const { name } = await db.backup({})
  await db.close()
  await append('lost')
  await rm(join(store, 'log'), { recursive: true })
  await refusal('backupDamaged')
  const dataDir = volume()
  const restored = await runHoldfast(t, [
    'backup',
    'restore',
    '--from',
    store,
    '--name',
    name,
    '--data-dir',
    dataDir,
  ])
  assert.equal(restored.code, 0, restored.err)
  await (await start({}, { dataDir })).close()
  assert.deepEqual(await append('next'), ['backed up', 'next'])
})

test('backup-previous-key changes the key, and the replaced history expires', OPTIONS, async (t) => {
  const { store, append, refusal } = await prepare(t, { 'backup-keep': '1s' })
  const [second, third] = ['cd'.repeat(32), 'ef'.repeat(32)]
  await append('plain')
  await append('a', { 'backup-key': KEY })
  await refusal('backupKeyMismatch', { 'backup-key': second })
  await append('b', { 'backup-key': second, 'backup-previous-key': KEY })
  await refusal('backupKeyMismatch', { 'backup-key': KEY })
  assert.deepEqual(await append('c', { 'backup-key': second }), ['plain', 'a', 'b', 'c'])
  const [replacedMs, histories] = [Date.now(), await historiesIn(store)]
  await until(() => Date.now() > replacedMs + 1_000)
  await append('d', { 'backup-key': third, 'backup-previous-key': second })
  assert.deepEqual(
    (await historiesIn(store)).slice(0, -1),
    histories.slice(-1),
    'the last history and its parent remain',
  )
})

test('a kill during the restore leads to a whole restore at the next start', OPTIONS, async (t) => {
  const { volume, flags, start } = await prepare(t, {})
  const db = await start()
  const value = randomBytes(1_000).toString('hex')
  await Promise.all(Array.from({ length: 500 }, (_, at) => db.keys.set(`key-${at}`, value)))
  await db.close()
  const [data, stalled] = [volume(), await stallReads(t)]
  const killed = startHoldfast(t, ['start', '--data-dir', data, ...ANY_PORTS, ...flags], stalled.spawn)
  await stalled.reached()
  killed.kill('SIGKILL')
  await killed.exited
  assert.ok(existsSync(join(data, 'fallback.tmp', 'restoring', 'engines')), 'the restore had begun')
  await startNodeProcess(t, data, flags)
  assert.equal(await (await connectTo(t, data)).keys.command('DBSIZE'), 500)
  assert.ok((await readdir(data)).every((name) => name !== 'fallback.tmp' && name !== 'evidence'))
})

test('a stop that cannot replace an emptied location says so, and exits with 1', OPTIONS, async (t) => {
  const { store, volume, flags } = await prepare(t, {})
  const data = volume()
  const node = await startNodeProcess(t, data, flags)
  const db = await connectTo(t, data)
  await db.keys.set('only', 'here')
  for (const name of await readdir(store)) await rm(join(store, name), { recursive: true })
  // A file in the place of their directory makes the uploads of a backup fail.
  await writeFile(join(store, 'runs'), '')
  await until(async () => (await db.health()).problems.some(({ code }) => code === 'writesPaused'))
  node.kill('SIGTERM')
  assert.equal((await node.exited).code, 1, node.err())
  assert.match(node.err(), /the store lacks a part of the data/)
})

test('a write survives the deletion of the directory', OPTIONS, async (t) => {
  const { volume, start, append } = await prepare(t, {})
  const dataDir = volume()
  const db = await start({}, { dataDir })
  await db.keys.command('RPUSH', 'list', 'a')
  await rm(dataDir, { recursive: true })
  await until(async () => (await db.health()).problems.some(({ code }) => code === 'dataDirectoryLost'))
  await db.close()
  assert.deepEqual(await append('b'), ['a', 'b'])
})

test('a job that outlasts a handover keeps its only attempt', OPTIONS, async (t) => {
  const { start } = await prepare(t, {})
  const [old, started, aborted] = [
    await start(),
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
  ]
  await old.queues.get('jobs').add('job', { maxAttempts: 1 })
  const handler = ({ signal }: { signal: AbortSignal }): Promise<void> => {
    started.resolve()
    signal.addEventListener('abort', () => aborted.resolve())
    return aborted.promise
  }
  old.queues.get('jobs').work(handler, { leaseMs: 3_000, onError: () => {} })
  await started.promise
  const jobs = (await start()).queues.get('jobs')
  const attempt = Promise.withResolvers<number>()
  jobs.work((job) => attempt.resolve(job.attempt))
  await aborted.promise
  assert.equal(await attempt.promise, 1)
})

for (const end of ['closes', 'is killed'] as const)
  test(
    `a shared directory leaves the location to its successor, and serves again once that ${end}`,
    OPTIONS,
    async (t) => {
      const { store, volume, flags, start } = await prepare(t, {})
      const dataDir = volume()
      const settings = { 'backup-to': store, 'restore-if-empty': true }
      const program = `import { open } from ${JSON.stringify(new URL('../../../src/index.ts', import.meta.url).href)}
      const db = await open(${JSON.stringify({ dataDir, settings, shared: true })})
      process.once('message', () => db.close().then(() => process.exit())).send('open')`
      const path = `${dataDir}-owner.mjs`
      await writeFile(path, program)
      const owner = fork(path, { stdio: 'ignore', execArgv: [] })
      t.after(() => owner.kill('SIGKILL'))
      await once(owner, 'message')
      const worker = await start({}, { dataDir, shared: true })

      const directory = volume()
      const successor = await startNodeProcess(t, directory, flags)
      const { redis } = await readEndpointsJson(directory)
      await using next = await connect(`holdfast://${redis.host}:${redis.port}`)
      // The worker has no key connection yet.
      await assert.rejects(worker.keys.get('key'), { code: 'instanceReplaced' })
      owner.send('close')
      await once(owner, 'exit')
      await assert.rejects(worker.keys.get('key'), { code: 'instanceReplaced' })
      assert.match(JSON.stringify(await worker.health()), /instanceReplaced/)
      await next.keys.set('key', 'of the successor')

      successor.kill(end === 'closes' ? 'SIGTERM' : 'SIGKILL')
      await successor.exited
      await until(async () => (await worker.health()).ok)
      assert.equal(await worker.keys.get('key'), 'of the successor')
    },
  )

test('a copy of the location leaves the snapshots in a separate store alone', OPTIONS, async (t) => {
  const { root, store, start } = await prepare(t, {})
  const settings = { 'snapshot-store': join(root, 'snapshots') }
  await mkdir(settings['snapshot-store'])
  const original = await start(settings)
  await (await original.tables.create('notes', { schema: { body: 'string' } })).insert([
    { id: 1, body: 'kept' },
  ])
  await original.snapshots.create('notes', 'before')
  await until(async () => (await original.snapshots.describe('notes', 'before')).state === 'COMMITTED')
  await original.close()
  await cp(store, join(root, 'copy'), { recursive: true })
  const copy = await start({ ...settings, 'backup-to': join(root, 'copy') })
  await copy.snapshots.drop('notes', 'before')
  await copy.snapshots.collectGarbage()
  const restored = await (await start(settings)).snapshots.restore(
    { table: 'notes', snapshot: 'before' },
    'restored',
  )
  assert.deepEqual(await restored.get([1]), [{ id: 1, body: 'kept' }])
})

test('no node joins an instance', OPTIONS, async (t) => {
  const { volume, flags } = await prepare(t, {})
  const data = volume()
  await startNodeProcess(t, data, flags)
  const join = `--join=127.0.0.1:${(await readEndpointsJson(data)).peer.port}`
  const { err } = await runHoldfast(t, ['start', '--data-dir', volume(), ...ANY_PORTS, join])
  assert.match(err, /joinRefused.*only member of its cluster/)
})

test('the option needs backup-to, and a single node', async (t) => {
  const check = async (...words: string[]) =>
    (
      await runHoldfast(t, [
        'start',
        '--data-dir',
        await temporaryDirectory(t),
        ...ANY_PORTS,
        '--restore-if-empty',
        ...words,
      ])
    ).err
  assert.match(await check(), /restore-if-empty: no backup location is set/)
  assert.match(await check('--backup-to=/backups', '--join=127.0.0.1:1'), /conflicts with join/)
  assert.match(await check('--backup-to=/backups', `--backup-previous-key=${KEY}`), /no new key/)
})
