/** The log archive as an operator uses it, with real processes and a directory as the object store. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, globSync } from 'node:fs'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, open } from '../../../src/index.ts'
import { timeOfName } from '../../../src/server/backup/format/backup-name.ts'
import { withClients, withRedis } from '../../compatibility/fixtures/clients.ts'
import { untilArchived } from '../../support/until-archived.ts'
import {
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'

const OPTIONS = { timeout: 180_000 }
const KEY = '17'.repeat(32)

async function holdfast(t: TestContext, ...words: readonly string[]): Promise<string> {
  const { code, out, err } = await runHoldfast(t, words)
  assert.equal(code, 0, `${words.join(' ')}\n${out}${err}`)
  return out
}

async function prepare(t: TestContext) {
  const directory = await temporaryDirectory(t)
  const path = (name: string): string => join(directory, name)
  await mkdir(path('store'))
  return {
    path,
    data: path('data'),
    store: path('store'),
    flags: ['--backup-to', path('store'), '--archive-interval', '200ms'],
  }
}

async function readKey(dataDir: string, key: string): Promise<string | null> {
  const db = await open({ dataDir })
  try {
    return await db.keys.get(key)
  } finally {
    await db.close()
  }
}

test('a FLUSHALL and a collection drop are undone from an encrypted archive', OPTIONS, async (t) => {
  const { path, data, store, flags } = await prepare(t)
  await writeFile(path('key'), KEY)
  const from = ['--from', store, '--key-file', path('key')]
  const node = await startNodeProcess(t, data, [...flags, '--groups', '2', '--backup-key-file', path('key')])
  await untilArchived(data)
  const collection_name = 'colors'
  await withClients(data, async (redis, milvus) => {
    await succeeded(milvus.createCollection({ collection_name, dimension: 2 }))
    const rows = Array.from({ length: 50 }, (_, id) => ({ id, vector: [id, 1] }))
    await succeeded(milvus.insert({ collection_name, data: rows }))
    await untilArchived(data)
    for (let key = 0; key < 100; key++) await redis.set(`key:${key}`, 'a secret value')
    await sleep(2)
    await redis.flushall()
    await untilArchived(data)
    await succeeded(milvus.dropCollection({ collection_name }))
  })
  await untilArchived(data)

  const history = await holdfast(t, 'backup', 'history', ...from)
  t.diagnostic(history)
  const undoAt = (command: string): string =>
    new RegExp(`${command} +(\\S+)`).exec(history)?.[1] ?? assert.fail(history)
  const restore = ['backup', 'restore', ...from, '--data-dir', data, '--at']
  const keys = await holdfast(t, ...restore, undoAt('FLUSHALL'), '--prefix', 'old:')
  assert.match(keys, new RegExp(`restored 100 keys .*\nreached ${undoAt('FLUSHALL')}\n`))
  const rows = await holdfast(t, ...restore, undoAt('drop table default.colors'), '--table', collection_name)
  const [, staged = '', reached = ''] =
    /^restored (\S+) as table \S*colors .*\nreached (\S+Z)/.exec(rows) ?? assert.fail(rows)
  assert.equal(timeOfName(staged), Date.parse(reached), 'the temporary backup is dated at the restored time')
  await withClients(data, async (redis, milvus) => {
    assert.deepEqual([await redis.dbsize(), await redis.get('old:key:99')], [100, 'a secret value'])
    await succeeded(milvus.loadCollection({ collection_name }))
    assert.equal((await succeeded(milvus.count({ collection_name }))).data, 50)
  })
  assert.deepEqual(globSync(join(store, 'restores', '*', 'backups', '*')), [])
  node.kill('SIGTERM')
  await node.exited

  const localTime = undoAt('FLUSHALL').replace('T', ' ').replace('Z', '')
  const whole = await runHoldfast(
    t,
    ['backup', 'restore', ...from, '--data-dir', path('restored'), '--at', localTime],
    {
      environment: { TZ: 'UTC' },
    },
  )
  assert.match(whole.err, /names no time zone; assuming UTC/)
  assert.doesNotMatch(whole.err, /replays the whole archive/)
  assert.equal(await readKey(path('restored'), 'key:99'), 'a secret value')

  assert.match(
    await holdfast(t, 'backup', 'verify', ...from),
    /archive of cluster \S+: verified: \d+ objects/,
  )
  await checkVerification(t, store, path('aside'))
})

test('a queue survives a point-in-time restore', OPTIONS, async (t) => {
  const { path, data, store } = await prepare(t)
  const db = await open({
    dataDir: data,
    listen: { redis: 0, http: 0 },
    settings: { 'backup-to': store, 'archive-interval': '200ms' },
  })
  let restored = db
  try {
    await untilArchived(data)
    const queue = db.queues.get('jobs')
    const ids = await Promise.all(Array.from({ length: 200 }, (_, at) => queue.add(at, { orderKey: 'k' })))
    await queue.schedule('later', { cron: '0 0 0 1 1 * 2200', data: 1 })
    await db.keys.command('HOLDFAST.QCLAIM', 'jobs', 1, 1)
    const schedules = await queue.schedules()
    await sleep(2)
    await db.keys.command('FLUSHALL')
    const lostId = await queue.add('lost')
    await untilArchived(data)
    const at =
      /FLUSHALL +(\S+)/.exec(await holdfast(t, 'backup', 'history', '--from', store))?.[1] ?? assert.fail()
    const restore = ['backup', 'restore', '--from', store, '--at', at, '--data-dir']
    await holdfast(t, ...restore, data, '--prefix', 'old:')
    await holdfast(t, ...restore, path('restored'))
    restored = await open({ dataDir: path('restored') })
    for (const copy of [db.queues.get('old:jobs'), restored.queues.get('jobs')]) {
      const ran: unknown[] = []
      await new Promise((resolve) =>
        copy.work((job) => ran.push([job.data, job.id]) === ids.length && resolve(null), { concurrency: 4 }),
      )
      assert.deepEqual([ran, await copy.schedules()], [[...ids.entries()], schedules])
      assert(Number(await copy.add('new')) > Number(lostId))
    }
  } finally {
    await Promise.all([db.close(), restored.close()])
  }
})

/** Without the key, the archive reveals no name, and a corrupt, missing or reordered object fails verification. */
async function checkVerification(t: TestContext, store: string, aside: string): Promise<void> {
  const objects = globSync(join(store, 'log', '*', '*')).toSorted()
  for (const object of objects) assert(!(await readFile(object)).includes('colors'))
  const [second, third] = objects.slice(1) as [string, string]
  const failsVerification = async (expected: RegExp): Promise<void> => {
    const { code, err } = await runHoldfast(t, ['backup', 'verify', '--from', store])
    assert.equal(code, 1)
    assert.match(err, expected)
  }
  const bytes = await readFile(third)
  await writeFile(third, Buffer.concat([bytes.subarray(0, -1), Buffer.of((bytes.at(-1) as number) ^ 1)]))
  await failsVerification(/does not match its checksum/)
  await rename(second, aside)
  await failsVerification(/it is missing/)
  await writeFile(second, bytes)
  await rename(aside, third)
  await failsVerification(/it was written as/)
}

test(
  'an embedded database that is killed and deleted loses only its unarchived writes',
  OPTIONS,
  async (t) => {
    const { path, data, store } = await prepare(t)
    const settings = { 'backup-to': store, 'archive-interval': '1s' }
    const program = `
    import { open } from ${JSON.stringify(new URL('../../../src/index.ts', import.meta.url).href)}
    const db = await open(${JSON.stringify({ dataDir: data, settings })})
    for (;;) console.log(await db.keys.increment('n'), Date.now(), await new Promise((done) => setTimeout(done, 5, '')))`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    t.after(() => child.kill('SIGKILL'))
    let output = ''
    child.stdout.on('data', (text: Buffer) => {
      output += text.toString()
    })
    const objects = (): readonly string[] => globSync(join(store, 'log', '*', '*')).toSorted()
    const hasBackup = (): boolean => globSync(join(store, 'backups', '*')).length > 0
    while (!hasBackup()) await sleep(50)
    for (const wanted = objects().length + 2; objects().length < wanted;) await sleep(50)
    await sleep(700)
    child.kill('SIGKILL')
    await once(child, 'close')
    await rm(data, { recursive: true })

    const out = await holdfast(t, 'backup', 'restore', '--from', store, '--data-dir', data)
    const reachedMs = Date.parse(/reached (\S+),/.exec(out)?.[1] ?? assert.fail(out))
    // The restore reaches the last object that was uploaded.
    assert.match(await readFile(objects().at(-1) as string, 'latin1'), new RegExp(`"timeMs":${reachedMs},`))
    const acknowledged = output
      .trim()
      .split('\n')
      .map((line) => line.split(' ').map(Number) as [number, number])
    const restored = Number(await readKey(data, 'n'))
    const lost = acknowledged.filter(([count]) => count > restored)
    assert(restored > 0 && lost.every(([, timeMs]) => timeMs >= reachedMs))
    t.diagnostic(
      `lost ${lost.length} of ${acknowledged.length} writes, those of the last ${(lost.at(-1)?.[1] ?? 0) - (lost[0]?.[1] ?? 0)} ms`,
    )

    // close() uploads the rest, even if the archive has only just begun.
    await mkdir(path('second'))
    const db = await open({
      dataDir: data,
      settings: { 'backup-to': path('second'), 'archive-interval': '10m' },
    })
    await db.keys.set('n', 'closed')
    await db.close()
    await holdfast(t, 'backup', 'restore', '--from', path('second'), '--data-dir', path('closed'))
    assert.equal(await readKey(path('closed'), 'n'), 'closed')
  },
)

test(
  "a restore reports what it replays, and the restored cluster does not delete the old cluster's archive",
  OPTIONS,
  async (t) => {
    const { path, data, store } = await prepare(t)
    const settings = { 'backup-to': store, 'archive-interval': '200ms' }
    const first = await open({ dataDir: data })
    t.after(() => first.close())
    await first.keys.set('k', 'in the backup')
    await first.close()
    const old = await open({ dataDir: data, settings })
    t.after(() => old.close())
    while (globSync(join(store, 'backups', '*')).length === 0) await sleep(50)
    await old.keys.command('FLUSHALL')
    await old.close()
    const list = await holdfast(t, 'backup', 'list', '--from', store, '--json')
    const [{ name }] = JSON.parse(list) as [{ name: string }]
    const restore = (directory: string, ...flags: readonly string[]) =>
      runHoldfast(t, ['backup', 'restore', '--from', store, '--data-dir', path(directory), ...flags])

    const latest = await restore('latest')
    assert.match(latest.err, /warning: this restore replays the whole archive, including FLUSHALL at /)
    assert.match(latest.out, /and the archive into .*\nreached \S+, the end of the archive\n/)

    const stored = (): readonly string[] => globSync(['log/*/*', 'backups/*', 'runs/**'], { cwd: store })
    const before = stored()
    // The new cluster's first backup applies a retention period that every object of the old cluster exceeds.
    await sleep(1_000)
    const next = await open({ dataDir: path('latest'), settings: { ...settings, 'backup-keep': '1s' } })
    t.after(() => next.close())
    assert.equal(await next.keys.get('k'), null)
    // This write can precede the control group's election, and must still be archived.
    await next.keys.set('k', 'in the new cluster')
    await next.close()
    const after = new Set(stored())
    assert.deepEqual(
      before.filter((object) => !after.has(object)),
      [],
    )
    const verified = await holdfast(t, 'backup', 'verify', '--from', store)
    assert.equal(verified.match(/archive of cluster \S+: verified/g)?.length, 2)

    assert.doesNotMatch((await restore('named', '--name', name)).out, /and the archive/)
    assert.equal(await readKey(path('named'), 'k'), 'in the backup')
  },
)

test(
  'history lists every kind of destructive command, and replay restores every kind of write',
  OPTIONS,
  async (t) => {
    const { path, data, store, flags } = await prepare(t)
    const node = await startNodeProcess(t, data, flags)
    await untilArchived(data)
    const { host, port } = (await readEndpointsJson(data)).redis
    const db = await connect(`holdfast://${host}:${port}`)
    t.after(() => db.close())
    const chunks = await db.tables.create('chunks', { dimension: 2 })
    await db
      .atomic()
      .upsertRows(chunks, [{ id: 7, vector: [1, 0] }])
      .set('document', 'text')
      .commit()
    const fields = Array.from({ length: 5_000 }, (_, field) => `f${field}`)
    const expiryMs = Date.now() + 3_600_000
    const collection_name = 'chunks'
    let id = ''
    await withClients(data, async (redis, milvus) => {
      // These commands are large enough to be applied in steps.
      await redis.hset('hash', Object.fromEntries(fields.map((field) => [field, 'v'])))
      await redis.call('HPEXPIREAT', 'hash', expiryMs, 'FIELDS', fields.length, ...fields)
      await redis.call('HPEXPIRE', 'hash', 1, 'FIELDS', 1, 'f0')
      await redis.call('ACL', 'SETUSER', 'reader', 'on', '>secret', '~*', '+@read')
      await untilArchived(data)
      id = (await succeeded(milvus.describeCollection({ collection_name }))).collectionID
      await redis.multi().flushall().exec()
      await redis.eval("return redis.call('FlushAll')", 0)
      await assert.rejects(db.atomic().command('FLUSHALL').commit(), /cannot be part of an atomic commit/)
      await succeeded(milvus.truncateCollection({ collection_name }))
      await succeeded(milvus.createPartition({ collection_name, partition_name: 'side' }))
      await succeeded(milvus.releaseCollection({ collection_name }))
      await succeeded(milvus.dropPartition({ collection_name, partition_name: 'side' }))
      await succeeded(milvus.createDatabase({ db_name: 'other' }))
      await succeeded(milvus.dropDatabase({ db_name: 'other' }))
      await redis.call('ACL', 'DELUSER', 'reader')
    })
    await untilArchived(data)
    node.kill('SIGKILL')

    const history = await holdfast(t, 'backup', 'history', '--from', store, '--json')
    const [{ commands }] = JSON.parse(history) as [{ commands: { command: string; undoAt: string }[] }]
    assert.deepEqual(commands.map(({ command }) => command).toSorted(), [
      'FLUSHALL',
      'FLUSHALL',
      'drop database other',
      'drop partition side of default.chunks',
      `truncate a partition of collection ID ${id}`,
      `truncate collection ID ${id}`,
    ])
    const restore = ['backup', 'restore', '--from', store, '--data-dir']
    // This replays all entries, and compares the digests.
    await holdfast(t, ...restore, path('latest'))
    await holdfast(t, ...restore, path('undone'), '--at', commands[0]?.undoAt ?? '')
    await startNodeProcess(t, path('undone'), ['--allow-no-password'])
    await withClients(path('undone'), async (redis, milvus) => {
      assert.equal(await redis.get('document'), 'text')
      assert.deepEqual(await redis.call('HPEXPIRETIME', 'hash', 'FIELDS', 3, 'f0', 'f1', 'f4999'), [
        -2,
        expiryMs,
        expiryMs,
      ])
      assert(((await redis.call('ACL', 'USERS')) as string[]).includes('reader'))
      await succeeded(milvus.loadCollection({ collection_name }))
      assert.equal((await succeeded(milvus.count({ collection_name }))).data, 1)
    })
  },
)

test(
  'a standby follows the archive, and can be promoted even if the store is unavailable',
  OPTIONS,
  async (t) => {
    const { path, data, store, flags } = await prepare(t)
    const promote = ['backup', 'promote', '--data-dir', path('standby')]
    assert.match((await runHoldfast(t, promote)).err, /no standby is running/)
    const node = await startNodeProcess(t, data, flags)
    await untilArchived(data)
    const standby = startHoldfast(t, [
      'backup',
      'restore',
      '--follow',
      '--from',
      store,
      '--data-dir',
      path('standby'),
    ])
    await standby.waitForOutput(/current to/, 'err')
    await withRedis(data, {}, async (redis) => void (await redis.set('k', 'followed')))
    const writtenMs = Date.now()
    await untilArchived(data)
    // Make a second write, whose restore point is guaranteed to be later than `writtenMs`.
    await withRedis(data, {}, async (redis) => void (await redis.set('later', '')))
    await untilArchived(data)
    node.kill('SIGKILL')
    await node.exited
    // While the object store is unavailable, the standby logs the time up to which it has replayed the archive.
    const reachedMs = (): number =>
      Date.parse([...standby.err().matchAll(/current to ([^\s;]+)/g)].at(-1)?.[1] ?? '')
    for (let outages = 1; ; outages++) {
      await sleep(1_200)
      await rename(store, path('away'))
      while (standby.err().split('cannot follow').length <= outages) await sleep(50)
      if (reachedMs() >= writtenMs) break
      await rename(path('away'), store)
    }
    assert.match(await holdfast(t, ...promote), /promoted the standby/)
    assert.equal((await standby.exited).code, 0)
    assert.equal(await readKey(path('standby'), 'k'), 'followed')
  },
)

test('restore-on-corruption replays the archive', OPTIONS, async (t) => {
  const { data, flags } = await prepare(t)
  const start = () => startNodeProcess(t, data, [...flags, '--restore-on-corruption'])
  let node = await start()
  await untilArchived(data)
  await withRedis(data, {}, async (redis) => {
    await redis.set('k', 'written after the backup')
    for (let count = 0; count < 5; count++) await redis.incr('later')
  })
  await untilArchived(data)
  node.kill('SIGKILL')
  await node.exited
  for (const path of globSync(join(data, 'log', '*.segment'))) {
    const bytes = await readFile(path)
    const at = bytes.indexOf('written after the backup')
    if (at >= 0) await writeFile(path, bytes.fill(0, at, at + 1))
  }
  node = await start()
  const isRestored = (): boolean => node.err().includes('restored a backup after corruption')
  while (!isRestored() || !existsSync(join(data, 'endpoints.json'))) await sleep(50)
  await withRedis(data, {}, async (redis) =>
    assert.deepEqual(await redis.mget('k', 'later'), ['written after the backup', '5']),
  )
  assert.match(await holdfast(t, 'quarantine', 'list', data), /and the archive; writes from/)
})

test('restores from before and during a rebuild have the old schema and values', OPTIONS, async (t) => {
  const { path, data, store, flags } = await prepare(t)
  await startNodeProcess(t, data, flags)
  await untilArchived(data)
  await using db = await connect(`holdfast://127.0.0.1:${(await readEndpointsJson(data)).redis.port}`)
  const [before, after] = [{ schema: { price: 'string' } }, { schema: { price: 'integer' } }] as const
  await (await db.tables.create('items', before)).insert([{ id: 1, price: '4' }])
  await untilArchived(data)
  let during = ''
  await db.tables.rebuild(
    'items',
    after,
    async () => {
      await db.snapshots.create('items', 'during')
      await untilArchived(data)
      during = new Date().toISOString()
      await sleep(2)
      return { price: 400 }
    },
    { key: 'cents' },
  )
  await untilArchived(data)
  const history = await holdfast(t, 'backup', 'history', '--from', store)
  const undoAt = /rebuild table default.items +(\S+)/.exec(history)?.[1] ?? assert.fail(history)
  await db.backup()
  await db.snapshots.restore({ table: 'items', snapshot: 'during' }, 'copy')
  assert.deepEqual(await (await db.tables.rebuild('copy', before)).get([1]), [{ id: 1, price: '4' }])
  for (const [name, at, options, price] of [
    ['before', ['--at', undoAt], before, '4'],
    ['during', ['--at', during], before, '4'],
    ['after', [], after, 400],
  ] as const) {
    await holdfast(t, 'backup', 'restore', '--from', store, '--data-dir', path(name), ...at)
    await using restored = await open({ dataDir: path(name), onLog: () => {} })
    const items = await restored.tables.create('items', options)
    assert.deepEqual(await items.get([1]), [{ id: 1, price }], name)
    // A step waits until the lease of the restored rebuild has expired.
    await restored.migrate([
      { name: 'write', run: ({ transaction }) => transaction((tx) => tx.table(items).delete([1])) },
    ])
    assert.equal(await items.count(), 0)
  }
})

test(
  'dropped values leave the engine, and a restore returns the earlier schema and values',
  OPTIONS,
  async (t) => {
    const { path, data, store, flags } = await prepare(t)
    const first = await startNodeProcess(t, data, flags)
    // Random text survives the engine's compression.
    const secretOf = (name: string): string => hash('sha512', name, 'base64')
    const names = ['loaded', 'released']
    const isStored = async (name: string): Promise<boolean> => {
      const files = globSync(join(data, 'engines', '**', '*.{sst,blob,log}'))
      const reads = await Promise.allSettled(files.map((file) => readFile(file)))
      // A compaction has replaced a file that is gone, so the caller must look again.
      return reads.some(
        (read) => read.status === 'rejected' || read.value.includes(secretOf(name).slice(8, 40)),
      )
    }
    const url = async (): Promise<string> =>
      `holdfast://127.0.0.1:${(await readEndpointsJson(data)).redis.port}`
    for (const name of names) {
      await using db = await connect(await url())
      const rows = await db.tables.create(name, {
        schema: { secret: 'string', a: 'integer', b: 'integer?' },
      })
      await rows.insert([{ id: 1, secret: secretOf(name), a: 1 }])
      if (name === 'released') await rows.release()
    }
    first.kill('SIGTERM')
    await first.exited
    for (const name of names) assert(await isStored(name))
    await startNodeProcess(t, data, flags)
    await untilArchived(data)
    await using db = await connect(await url())
    for (const name of names) await db.tables.dropField(name, 'secret')
    await db.tables.renameField('loaded', 'a', 'c')
    await db.tables.alterField('loaded', 'b', { default: 2, optional: false })
    for (const name of names) while (await isStored(name)) await sleep(100, null, { signal: t.signal })
    await db.tables.get('released').load()
    assert.deepEqual(await db.tables.get('released').get([1]), [{ id: 1, a: 1, b: null }])
    await untilArchived(data)

    const history = await holdfast(t, 'backup', 'history', '--from', store)
    const at = /drop a field of default.loaded +(\S+)/.exec(history)?.[1] ?? assert.fail(history)
    await holdfast(t, 'backup', 'restore', '--from', store, '--data-dir', path('restored'), '--at', at)
    await using restored = await open({ dataDir: path('restored') })
    assert.deepEqual(await restored.tables.get('loaded').get([1]), [
      { id: 1, secret: secretOf('loaded'), a: 1, b: null },
    ])
  },
)
