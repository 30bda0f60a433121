/** `open({ shared: true })` in several processes. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { findHolder, lockDataDirectory } from '../../../src/env-node/locks/directory-lock.ts'
import { connect, open } from '../../../src/index.ts'
import { tryElectionLock } from '../../../src/runtime/sharing/local-sockets.ts'
import { Member } from '../../faults/shared/members.ts'
import { runTakeovers } from '../../faults/shared/takeovers.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const HANG = { timeout: 240_000 }
const LONG_PATH = join('long '.repeat(40), 'путь'.repeat(25), 'data')
const onLog = (): void => {}

test('calls continue and apply once while owners are killed', HANG, async (t) => {
  t.diagnostic(JSON.stringify(await runTakeovers(await temporaryDirectory(t), 2)))
})

test('eight processes start together on a new directory with a long path', HANG, async (t) => {
  const dataDir = join(await temporaryDirectory(t), LONG_PATH)
  await using stack = new AsyncDisposableStack()
  const members = Array.from({ length: 8 }, () => stack.use(new Member(dataDir)))
  const counts = await Promise.all(members.map((member) => member.send('increment').until('counted')))
  assert.deepEqual(
    counts.sort(),
    members.map((_, at) => `counted ${at + 1}`),
  )
  assert.equal((await stat(join(dataDir, '.sockets'))).mode & 0o777, 0o700)
  await Promise.all(members.map((member) => member.end('close')))
  assert(!existsSync(join(dataDir, '.sockets')))
})

for (const how of ['close', 'exit'] as const)
  test(`waits, iterators and ports continue after the owner calls ${how}()`, HANG, async (t) => {
    const dataDir = await temporaryDirectory(t)
    const options = { listen: { redis: 0 }, password: 'secret' }
    await using owner = new Member(dataDir, options)
    await owner.until('open')
    await assert.rejects(open({ dataDir, shared: true }), {
      code: 'dataDirectoryInUse',
      message: /with other options: password, listen.redis$/,
      hint: /same options/,
    })
    await using db = await open({ dataDir, shared: true, ...options, onLog })
    const rows = await db.tables.create('rows', { dimension: 2 })
    const ids = await rows.insert(Array.from({ length: 2_500 }, (_, id) => ({ id, vector: [1, id] })))
    const [resubscribed, handled] = [Promise.withResolvers<void>(), Promise.withResolvers()]
    const news = await db.subscribe('news', { onResubscribe: resubscribed.resolve })
    const popped = db.keys.command('BLPOP', 'list', 0)
    db.queues.get('mail').work(({ data }) => handled.resolve(data))
    await db.keys.set('key', 1)
    const revision = await db.keys.revision('key')
    const scanned = []
    for await (const row of rows.scan()) if (scanned.push(row['id']) === 1) await owner.end(how)
    assert.deepEqual(scanned, ids)

    assert(
      (await db.atomic().check('key', revision).command('RPUSH', 'list', 'a').enqueue('mail', 'b').commit())
        .ok,
    )
    assert.deepEqual([await popped, await handled.promise], [['list', 'a'], 'b'])
    await resubscribed.promise
    assert.equal(await db.publish('news', 'c'), 1)
    assert.equal((await news[Symbol.asyncIterator]().next()).value.text, 'c')
    await assert.rejects(connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`), { code: 'NOAUTH' })
  })

test('a call outlasts a slow takeover, and reports a failed one', HANG, async (t) => {
  const dataDir = await temporaryDirectory(t)
  await using owner = new Member(dataDir)
  await owner.until('open')
  t.mock.timers.enable({ apis: ['setTimeout'] })
  await using db = await open({ dataDir, shared: true, onLog })
  owner.child.kill('SIGKILL')
  // Win the election without yielding to the event loop, and act as a process whose node is recovering.
  let unlock = null
  while (unlock === null) unlock = tryElectionLock(dataDir)
  const calls = Promise.allSettled([db.keys.get('key'), db.tables.list()])
  for (let seconds = 0; seconds < 300; seconds++) {
    await new Promise(setImmediate)
    t.mock.timers.tick(1_000)
  }
  const ticker = setInterval(() => t.mock.timers.tick(10), 10)
  t.after(() => clearInterval(ticker))
  const lock = await lockDataDirectory(dataDir, process.pid)
  unlock()
  const codes = (await calls).map((call) => call.status === 'rejected' && call.reason.code)
  assert.deepEqual(codes, ['dataDirectoryInUse', 'dataDirectoryInUse'])
  lock.release()
  assert.equal(await db.keys.increment('key'), 1)
})

test('no process replaces a lost directory with an empty database', HANG, async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'data')
  await using owner = new Member(dataDir)
  await owner.until('open')
  const logged = Promise.withResolvers()
  await using db = await open({ dataDir, shared: true, onLog: logged.resolve })
  const news = await db.subscribe('news')
  await rename(dataDir, `${dataDir}-moved`)
  await logged.promise
  await assert.rejects(news[Symbol.asyncIterator]().next(), { code: 'dataDirectoryLost' })
  await owner.end('close')
  await assert.rejects(db.keys.set('key', 1), { code: 'dataDirectoryLost' })
  await assert.rejects(db.tables.list(), { code: 'dataDirectoryLost' })
  assert(!existsSync(dataDir))
})

test('handles and threads of one process share a node', HANG, async (t) => {
  const dataDir = await temporaryDirectory(t)
  const first = await open({ dataDir, shared: true })
  await using second = await open({ dataDir, shared: true })
  await first.close()
  await assert.rejects(first.keys.get('key'), { code: 'closed' })
  await assert.rejects(open({ dataDir }), { code: 'dataDirectoryInUse', message: /other options: shared/ })
  const thread = new Worker(new URL('../../faults/shared/member.ts', import.meta.url), {
    argv: [dataDir],
    stdin: true,
    stdout: true,
  })
  thread.stdout.resume()
  thread.stdin?.end('increment\n')
  assert.deepEqual(await once(thread, 'exit'), [0])
  assert.equal(await second.keys.get('counter'), '1')
  assert.equal((await findHolder(dataDir))?.processId, process.pid)
})

test('the command line reaches a shared database without a port or password', HANG, async (t) => {
  const cwd = await temporaryDirectory(t)
  const dataDir = join(cwd, LONG_PATH)
  await using owner = new Member(dataDir, { password: 'secret' })
  await owner.send('increment').until('counted')
  const run = async (...words: string[]): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, [...words, '--data-dir', LONG_PATH], { cwd })
    assert.equal(code, 0, err)
    assert.doesNotMatch(err, /missing|without a server/)
    return out
  }
  assert.match(await run('keys', 'scan'), /counter/)
  await writeFile(join(cwd, 'in.jsonl'), '{"id":1,"vector":[0.5,1.5],"name":"first"}\n')
  await run('import', 'files', 'in.jsonl', '--table', 'items')
  await run('export', 'table', 'items', '--to', 'out.jsonl')
  assert.match(await readFile(join(cwd, 'out.jsonl'), 'utf8'), /"first"/)
  assert.match(await run('backup', 'create', '--to', 'cli-backups'), /\(full\)/)
  await run('support-bundle', '--output', 'bundle.json')
  assert.doesNotMatch(await readFile(join(cwd, 'bundle.json'), 'utf8'), /the (peer|Redis) port \(/)

  await t.test('a relative backup path belongs to the caller', async () => {
    await using db = await open({ dataDir, shared: true, password: 'secret' })
    const original = process.cwd()
    process.chdir(cwd)
    await db.backup({ to: 'backups' }).finally(() => process.chdir(original))
    assert.notDeepEqual(await readdir(join(cwd, 'backups')), [])
  })
})
