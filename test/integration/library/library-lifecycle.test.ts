import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, type TestContext, test } from 'node:test'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'
import { lockDataDirectory } from '../../../src/env-node/locks/directory-lock.ts'
import { open } from '../../../src/index.ts'
import { NodeThread } from '../../../src/library/node-thread.ts'
import { readEndpoints } from '../../../src/runtime/endpoints-file.ts'

const SOURCE = new URL('../../../src/', import.meta.url).href
const root = mkdtempSync(join(tmpdir(), 'holdfast-lifecycle-'))
after(() => rmSync(root, { recursive: true }))

function runApplication(body: string) {
  const program = `import { open } from ${JSON.stringify(`${SOURCE}index.ts`)}\n${body}`
  return spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    cwd: root,
    encoding: 'utf8',
    timeout: 120_000,
  })
}

async function startServer(t: TestContext, dataDir: string, ...flags: string[]) {
  const ports = ['redis', 'milvus', 'http', 'peer'].map((name) => `--${name}-port=0`)
  const args = [fileURLToPath(`${SOURCE}cli/main.js`), 'start', '--data-dir', dataDir, ...ports, ...flags]
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] })
  const exited = once(child, 'exit')
  t.after(() => child.kill('SIGKILL'))
  await Promise.race([once(child.stdout, 'data'), exited])
  const stop = () => child.kill() && exited
  return { ...(await readEndpoints(dataDir))!, stop }
}

test('two databases coexist, open no socket, add no signal handler and leave nothing open', () => {
  const { status, stdout, stderr } = runApplication(`
    import assert from 'node:assert/strict'
    const listeners = process.eventNames()
    {
      await using first = await open({ dataDir: 'first' })
      await using second = await open({ dataDir: 'second' })
      await first.keys.set('k', 'first')
      await (await second.tables.create('c', { dimension: 2 })).search([1, 2])
      console.log(JSON.stringify([await second.keys.get('k'), await first.tables.list()]))
      assert.deepEqual(process.eventNames(), listeners)
      const { workers } = process.report.getReport()
      assert.equal(workers.length, 2)
      assert.deepEqual(workers.flatMap(({ libuv }) => libuv.filter(({ type }) => type === 'tcp')), [])
    }
    assert.deepEqual(process.report.getReport().workers, [])`)
  assert.deepEqual({ status, stdout, stderr }, { status: 0, stdout: '[null,[]]\n', stderr: '' })
})

for (const [name, ending, expected] of [
  ['exit', 'process.exit(7)', 7],
  ['kill', 'process.kill(process.pid, 9)', 'SIGKILL'],
] as const) {
  test(`acknowledged writes survive ${ending} without close()`, async (t) => {
    const { status, signal, stderr } = runApplication(`
      const db = await open({ dataDir: '${name}' })
      await (await db.tables.create('c', { dimension: 2 })).insert([{ id: 1, vector: [1, 2] }])
      await db.keys.set('k', 'v')
      ${ending}`)
    assert.equal(signal ?? status, expected, stderr)
    const db = await open({ dataDir: join(root, name) })
    t.after(() => db.close())
    assert.equal((await db.tables.get('c').search([1, 2]))[0]?.id, 1)
    assert.equal(await db.keys.get('k'), 'v')
  })
}

test('an uncaught error in the node fails the database, not the process, and the directory opens again', async (t) => {
  const [dataDir, faulty] = [join(root, 'crash'), join(root, 'faulty.mjs')]
  writeFileSync(
    faulty,
    `import ${JSON.stringify(`${SOURCE}library/worker/node-worker.ts`)}
    import { OPERATIONS } from ${JSON.stringify(`${SOURCE}api/operations/table.ts`)}
    OPERATIONS.list.bind = () => ({ list: () => new Promise(() => setImmediate(() => { throw new Error('planted bug') })) })`,
  )
  const thread = new NodeThread(pathToFileURL(faulty), () => {})
  await thread.call('start', { dataDir })
  await thread.call('command', ['set', 'k', 'v'])
  await assert.rejects(thread.call('list'), /planted bug/)
  await assert.rejects(thread.call('command', ['get', 'k']), { code: 'internalError' })
  await thread.close()
  const db = await open({ dataDir })
  t.after(() => db.close())
  assert.equal(await db.keys.get('k'), 'v')
})

test('close() finishes pending writes; the directory then starts as a server and grows into a cluster', async (t) => {
  const dataDir = join(root, 'grown')
  const db = await open({ dataDir })
  const [written] = await Promise.all([db.keys.set('k', 'v'), db.close(), db.close()])
  assert.equal(written, true)
  await assert.rejects(db.keys.get('k'), { code: 'closed' })
  const first = await startServer(t, dataDir)
  const second = await startServer(t, join(root, 'joined'), '--join', `127.0.0.1:${first.peer.port}`)
  const redis = new Redis(second.redis)
  assert.equal(await redis.get('k').finally(() => redis.disconnect()), 'v')
  await Promise.all([first.stop(), second.stop()])
  for (const name of ['grown', 'joined'])
    await assert.rejects(open({ dataDir: join(root, name) }), /member of a cluster/)
})

test('close() succeeds between an uncaught error in the node and the exit of its thread', async () => {
  const throwing = new URL('data:text/javascript,throw new Error("planted bug")')
  const closed = Promise.withResolvers<void>()
  const thread: NodeThread = new NodeThread(throwing, () => closed.resolve(thread.close()))
  await assert.doesNotReject(closed.promise)
})

test('repeated calls to open() share a database until its last handle closes', async () => {
  const [dataDir, link] = [join(root, 'shared'), join(root, 'link')]
  symlinkSync(root, link)
  const [first, second] = await Promise.all([
    open({ dataDir }),
    open({ dataDir: join(link, 'shared'), settings: {} }),
  ])
  const [written] = await Promise.all([first.keys.set('k', 'v'), first.close(), first.close()])
  assert.equal(written, true)
  await assert.rejects(first.keys.get('k'), { code: 'closed' })
  await assert.rejects(open({ dataDir, password: 'other' }), { code: 'dataDirectoryInUse' })
  assert.equal(await second.keys.get('k'), 'v')
  const [, third] = await Promise.all([second.close(), open({ dataDir, password: 'other' })])
  assert.equal(await third.keys.get('k'), 'v')
  await third.close()
})

test('a temporary database is private, and is deleted by close() or by the exit of the process', () => {
  const temporary = join(root, 'temporary')
  mkdirSync(temporary)
  const { status, stdout, stderr } = runApplication(`
    import { readdirSync } from 'node:fs'
    process.env.TMPDIR = ${JSON.stringify(temporary)}
    const [first, second] = await Promise.all([open({ dataDir: ':memory:' }), open({ dataDir: ':memory:' })])
    await first.keys.set('k', 'v')
    await first.close()
    console.log(JSON.stringify([await second.keys.get('k'), readdirSync(process.env.TMPDIR).length]))
    process.exit(7)`)
  assert.deepEqual({ status, stdout, stderr }, { status: 7, stdout: '[null,1]\n', stderr: '' })
  assert.deepEqual([readdirSync(temporary), existsSync(join(root, ':memory:'))], [[], false])
})

test("':memory:' is small, and the next one removes it once its process is dead", async (t) => {
  const temporary = mkdtempSync(join(root, 'abandoned-'))
  const killed = runApplication(`
    process.env.TMPDIR = ${JSON.stringify(temporary)}
    const db = await open({ dataDir: ':memory:' })
    await db.keys.set('k', 'v')
    process.kill(process.pid, 'SIGKILL')`)
  assert.deepEqual([killed.status, killed.stderr], [null, ''])
  const usedKib = Number.parseInt(spawnSync('du', ['-sk', temporary], { encoding: 'utf8' }).stdout, 10)
  assert(usedKib > 0 && usedKib < 4_000, `${usedKib} KiB`)
  // A database of another PID namespace has the name of a dead process, and holds its lock.
  const live = (readdirSync(temporary)[0] as string).replace(/\w{6}$/, 'locked')
  mkdirSync(join(temporary, live, 'log'), { recursive: true })
  const lock = await lockDataDirectory(join(temporary, live), process.pid)
  t.after(() => lock.release())
  const next = runApplication(`
    process.env.TMPDIR = ${JSON.stringify(temporary)}
    await (await open({ dataDir: ':memory:' })).close()`)
  assert.deepEqual([next.status, next.stderr, readdirSync(temporary)], [0, '', [live]])
})

test("consecutive ':memory:' databases share a thread but no data, and the process still exits", () => {
  const { status, stdout, stderr } = runApplication(`
    import assert from 'node:assert/strict'
    let [threads, previous] = [0, null]
    process.on('worker', () => threads++)
    for (let round = 0; round < 3; round++) {
      await using db = await open({ dataDir: ':memory:' })
      if (previous !== null) await assert.rejects(previous.keys.increment('k'), { code: 'closed' })
      await db.subscribe('news')
      assert.deepEqual([await db.keys.increment('k'), await db.publish('news', 'x')], [1, 1])
      previous = db
    }
    console.log(threads)`)
  assert.deepEqual({ status, stdout, stderr }, { status: 0, stdout: '1\n', stderr: '' })
})

test('other processes get an error while an application has the directory open, and db.backup() is restorable', async (t) => {
  const [dataDir, to, restored] = ['backed-up', 'backups', 'restored'].map((name) => join(root, name)) as [
    string,
    string,
    string,
  ]
  const holdfast = (...args: string[]) =>
    spawnSync(process.execPath, [fileURLToPath(`${SOURCE}cli/main.js`), ...args], { encoding: 'utf8' })
  const db = await open({ dataDir, onLog: () => {} })
  t.after(() => db.close())
  assert.match(
    holdfast('backup', 'create', '--data-dir', dataDir, '--to', to).stderr,
    /as a library.*db\.backup\(\)/s,
  )
  const other = runApplication(
    `await open({ dataDir: 'backed-up' }).catch(({ code, hint }) => console.log(code, hint))`,
  )
  assert.match(other.stdout, /^dataDirectoryInUse Pass shared: true to every open/)
  await assert.rejects(db.backup(), { code: 'invalidConfiguration', hint: /backup\(\{ to \}\)/ })
  await assert.rejects(db.backup({ to: join(root, 'not-mounted', 'backups') }), /not-mounted/)
  await db.keys.set('k', 'old')
  const first = await db.backup({ to })
  await db.keys.set('k', 'new')
  const second = await db.backup({ to })
  assert.deepEqual([first.isFull, second.isFull, second.url], [true, false, pathToFileURL(to).href])
  assert.equal(holdfast('backup', 'restore', '--from', to, '--data-dir', restored).status, 0)
  const copy = await open({ dataDir: restored })
  t.after(() => copy.close())
  assert.equal(await copy.keys.get('k'), 'new')
})
