/** Runs the commands of docs/guide/application-user.md, and checks that its user has what it needs and no more. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { connect, type Database } from '../../../src/index.ts'
import { readEndpointsJson, temporaryDirectory } from '../holdfast-process.ts'
import { type RbacNode, ROOT, ROOT_PASSWORD, rest, startRbacNode } from '../rbac-node.ts'

const readPage = (name: string): string =>
  readFileSync(new URL(`../../../docs/guide/${name}.md`, import.meta.url), 'utf8')
const PAGE = readPage('application-user')

test('a user for an application', { timeout: 240_000 }, async (t) => {
  const node = await startRbacNode(t)
  const { redis } = await readEndpointsJson(node.directory)
  runCommands(await temporaryDirectory(t), node, redis.port)
  await using db = await connect(`holdfast://app:APP_PASSWORD@127.0.0.1:${redis.port}`)
  await t.test('cannot delete rows, change tables or use other keys', async () => {
    const denied = { code: 'permissionDenied' }
    await assert.rejects(db.collections.get('posts').delete([1]), denied)
    await assert.rejects(db.collections.drop('posts'), denied)
    await assert.rejects(db.collections.create('other', {}), denied)
    await assert.rejects(db.queues.get('other').add({}), { code: 'NOPERM' })
    for (const [name = '', ...args] of [['FLUSHALL'], ['SCAN', '0'], ['DEL', 'announcements']])
      await assert.rejects(db.keys.command(name, ...args), { code: 'NOPERM' })
  })
  await t.test('can retry a job', () => retriesJob(db))
  await t.test('needs each of its privileges', () => needsPrivileges(db, node))
  await t.test('can make the other calls with the listed rules', async () => {
    const admin = new Redis({ ...redis, password: ROOT_PASSWORD })
    t.after(() => admin.disconnect())
    const rules = [...PAGE.matchAll(/(?<=^\|.*)`([+~&][^`]+)`/gm)].flatMap(([, list = '']) => list.split(' '))
    await admin.call('ACL', 'SETUSER', 'app', ...rules)
    await makesOtherCalls(db)
  })
})

function codeOf(page: string, language: string): string {
  return [...page.matchAll(/^```(\w+)\n(.*?)^```$/gms)]
    .flatMap(([, name, code]) => (name === language ? code : []))
    .join('')
}

function runCommands(cwd: string, { address }: RbacNode, port: number): void {
  const source = `from '${import.meta.resolve('../../../src/index.ts')}'`
  writeFileSync(
    join(cwd, 'hello.mjs'),
    codeOf(readPage('quick-start'), 'js').replace("from 'holdfast'", source),
  )
  const script = codeOf(PAGE, 'sh')
    .replaceAll('6379', String(port))
    .replace('http://127.0.0.1:19530', `http://${address}`)
    .replaceAll('NODE_PASSWORD', ROOT_PASSWORD)
    .replace(/^node/gm, `timeout 90 '${process.execPath}'`)
  const { status, stdout, stderr } = spawnSync('bash', ['-ec', script], { cwd, encoding: 'utf8' })
  assert.deepEqual({ status, stderr }, { status: 0, stderr: '' })
  assert.match(stdout, /^basil\n(\{"code":0,"data":\{\}\}){5}OK\ntomatoes, basil\n$/)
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
  const posts = db.collections.get('posts')
  const calls = {
    Search: () => posts.search('basil'),
    Insert: () => posts.insert([{ slug: 'mint', text: 'Mint', announced: true }]),
    Upsert: () => posts.update({ where: { slug: 'basil' } }, { announced: true }),
    Query: () => posts.getBy({ slug: 'basil' }),
  }
  for (const [privilege, call] of Object.entries(calls)) {
    await call()
    const grant = { roleName: 'blog', dbName: 'default', collectionName: 'posts', privilege }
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
  await db.subscribe('changes')
  assert.equal(await db.publish('changes', 'hello'), 1)
}
