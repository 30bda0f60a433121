/** Runs the commands of docs/guide/application-user.md, and checks that its user has what it needs and no more. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { Redis } from 'ioredis'
import { connect, type Database } from '../../../src/index.ts'
import { readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { type RbacNode, ROOT, ROOT_PASSWORD, rest, startRbacNode } from '../rbac-node.ts'

const readPage = (name: string): string =>
  readFileSync(new URL(`../../../docs/guide/${name}.md`, import.meta.url), 'utf8')
const PAGE = readPage('application-user')

test('a user for an application', { timeout: 240_000 }, async (t) => {
  const node = await startRbacNode(t)
  const { redis } = await readEndpointsJson(node.directory)
  const password = runCommands(await temporaryDirectory(t), redis.port)
  await using db = await connect(`holdfast://app:${password}@127.0.0.1:${redis.port}`)
  await t.test('cannot delete rows, change tables or use other keys', async () => {
    const denied = { code: 'permissionDenied' }
    await assert.rejects(db.tables.get('posts').delete([1]), denied)
    await assert.rejects(db.tables.drop('posts'), denied)
    await assert.rejects(db.tables.create('other', {}), denied)
    await assert.rejects(db.queues.get('other').add({}), { code: 'NOPERM' })
    for (const [name = '', ...args] of [['FLUSHALL'], ['SCAN', '0'], ['DEL', 'announcements']])
      await assert.rejects(db.keys.command(name, ...args), { code: 'NOPERM' })
  })
  await t.test('can retry a job', () => retriesJob(db))
  await t.test('needs each of its privileges', () => needsPrivileges(db, node))
  await t.test('can make the other calls after --replace, each only on its own names', async () => {
    const flags =
      '--table posts --queue announcements --queue mail=add --keys session:* --keys flag:*=read --channel changes --command zadd'
    assert.equal((await createUser(t, node, `app --replace ${flags}`)).code, 0)
    await makesOtherCalls(db)
    await db.tables.get('posts').delete([1])
    await db.queues.get('mail').add({})
    await assert.rejects(db.queues.get('mail').configure({ paused: true }), { code: 'NOPERM' })
    assert.equal(await db.keys.get('flag:a'), null)
    await assert.rejects(db.keys.set('flag:a', 1), { code: 'NOPERM' })
  })
  const admin = new Redis({ ...redis, password: ROOT_PASSWORD })
  t.after(() => admin.disconnect())
  await t.test('loses the grants, rules and roles that --replace omits', async () => {
    await admin.call('ACL', 'SETUSER', 'app', 'role:admin')
    const { err } = await createUser(t, node, 'app --replace --table posts=query --table psots')
    assert.match(err, /^warning: there is no table psots/)
    await db.tables.get('posts').count()
    await assert.rejects(db.tables.get('posts').delete([2]), { code: 'permissionDenied' })
    await assert.rejects(db.keys.get('session:1'), { code: 'NOPERM' })
    await assert.rejects(db.queues.get('mail').add({}), { code: 'NOPERM' })
  })
  await t.test('is unchanged after bad input', () => refusesBadInput(t, node, admin))
  await t.test('gets a password if it has none, or if one is given', () => setsPasswords(t, node, admin))
})

function createUser(t: TestContext, { directory }: RbacNode, words: string): ReturnType<typeof runHoldfast> {
  const environment = { HOLDFAST_PASSWORD: ROOT_PASSWORD }
  return runHoldfast(t, ['user', 'create', ...words.split(' '), '--data-dir', directory], { environment })
}

async function refusesBadInput(t: TestContext, node: RbacNode, admin: Redis): Promise<void> {
  await rest(node, ROOT, 'roles/create', { roleName: 'foreign' })
  const readAccess = () => Promise.all([admin.call('ACL', 'LIST'), node.root.backupRBAC()])
  const before = await readAccess()
  for (const [words, message] of [
    ['app --table posts', /user app already exists\n.*--replace/],
    ['app --replace', /would have no permissions/],
    ['admin --table posts', /built-in/],
    ['foreign --replace --table posts', /this command did not create it/],
    ['new --table posts=drop', /unknown action "drop"/],
    ['new --keys a --command zad', /"zad" is not a command/],
    ['new --table posts --database nope', /nope/],
  ] as const) {
    const { code, out, err } = await createUser(t, node, words)
    assert.deepEqual([code, out], [1, ''], words)
    assert.match(err, message)
  }
  assert.deepEqual(await readAccess(), before)
}

async function setsPasswords(t: TestContext, node: RbacNode, admin: Redis): Promise<void> {
  const canLogIn = async (password: string) =>
    (await rest(node, `app:${password}`, 'collections/list')).code === 0
  // An interrupted run leaves the user without a password.
  await admin.call('ACL', 'SETUSER', 'app', 'resetpass')
  const { password } = JSON.parse((await createUser(t, node, 'app --replace --table * --json')).out)
  assert(await canLogIn(password))
  // ACL DELUSER leaves the role behind.
  await admin.call('ACL', 'DELUSER', 'app')
  const file = join(await temporaryDirectory(t), 'password')
  writeFileSync(file, 'chosen-password\n')
  assert.equal(
    (
      await createUser(
        t,
        node,
        `app --keys * --keys a=read --channel * --channel b --queue * --queue c --new-password-file ${file}`,
      )
    ).code,
    0,
  )
  assert.deepEqual([await canLogIn('chosen-password'), await canLogIn(password)], [true, false])
}

function codeOf(page: string, language: string): string {
  return [...page.matchAll(/^```(\w+)\n(.*?)^```$/gms)]
    .flatMap(([, name, code]) => (name === language ? code : []))
    .join('')
}

/** Returns the generated password. */
function runCommands(cwd: string, port: number): string {
  const source = `from '${import.meta.resolve('../../../src/index.ts')}'`
  writeFileSync(
    join(cwd, 'hello.mjs'),
    codeOf(readPage('quick-start'), 'js').replace("from 'holdfast'", source),
  )
  const script = codeOf(PAGE, 'sh')
    .replaceAll('6379', String(port))
    .replace(/^holdfast/gm, `node '${fileURLToPath(import.meta.resolve('../../../src/cli/main.js'))}'`)
    .replaceAll('NODE_PASSWORD', ROOT_PASSWORD)
    .replace(/^node/gm, `timeout 90 '${process.execPath}'`)
  const { status, stdout, stderr } = spawnSync('bash', ['-ec', script], { cwd, encoding: 'utf8' })
  assert.deepEqual({ status, stdout }, { status: 0, stdout: 'basil\ntomatoes, basil\n' }, stderr)
  return readFileSync(join(cwd, 'app-password'), 'utf8').trim()
}

async function retriesJob(db: Database): Promise<void> {
  const queue = db.queues.get('announcements')
  const { promise, resolve } = Promise.withResolvers<void>()
  const [failure, errors] = [new Error('the first attempt fails'), [] as unknown[]]
  const worker = queue.work(({ attempt }) => (attempt === 1 ? Promise.reject(failure) : resolve()), {
    backoffMs: () => 0,
    onError: (error) => void errors.push(error),
  })
  await queue.add({}, { maxAttempts: 2 })
  await promise
  await worker.stop()
  assert.deepEqual(errors, [failure])
  assert.equal((await queue.stats()).completed, 3)
}

async function needsPrivileges(db: Database, node: RbacNode): Promise<void> {
  const posts = db.tables.get('posts')
  const calls = {
    Search: () => posts.search('basil'),
    Insert: () => posts.insert([{ slug: 'mint', text: 'Mint', announced: true }]),
    Upsert: () => posts.updateMany({ where: { slug: 'basil' } }, { announced: true }),
    Query: () => posts.getBy({ slug: 'basil' }),
  }
  for (const [privilege, call] of Object.entries(calls)) {
    await call()
    const grant = { roleName: 'app', dbName: 'default', collectionName: 'posts', privilege }
    assert.equal((await rest(node, ROOT, 'roles/revoke_privilege_v2', grant)).code, 0)
    await assert.rejects(call(), { code: 'permissionDenied' }, privilege)
  }
}

async function makesOtherCalls(db: Database): Promise<void> {
  await db.keys.set('session:1', 1)
  await db.keys.expire('session:1', 600_000)
  await db.keys.setFields('session:2', { user: 7 })
  assert.deepEqual(await db.keys.getFields('session:2'), { user: '7' })
  assert.equal(await db.transaction((tx) => tx.keys.increment('session:1')), 2)
  const revision = await db.keys.revision('session:1')
  assert((await db.atomic().check('session:1', revision).delete('session:1').commit()).ok)
  const queue = db.queues.get('announcements')
  await queue.add({}, { group: 'acme' })
  await queue.schedule('daily', { cron: '0 3 * * *', data: {} })
  await queue.unschedule('daily')
  await queue.configure({ paused: true })
  await db.keys.command('ZADD', 'session:3', 1, 'a')
  await db.subscribe('changes')
  assert.equal(await db.publish('changes', 'hello'), 1)
}
