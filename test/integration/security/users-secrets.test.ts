/** No password, digest, salt, hash or cluster key reaches what a real node logs, reports or exports. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { Redis } from 'ioredis'
import { CLUSTER_KEY_FILE } from '../../../src/server/control/access/cluster-key-file.ts'
import { type Login, withClients } from '../../compatibility/fixtures/clients.ts'
import { ANNA, APP, checkUsers, writeBaseUsers, writeTailUsers } from '../../compatibility/fixtures/users.ts'
import { readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { refusal, succeeded } from '../milvus-client.ts'
import { type RbacNode, ROOT, ROOT_PASSWORD, rest, startRbacNode } from '../rbac-node.ts'

const ROOT_LOGIN: Login = { username: 'root', password: ROOT_PASSWORD }
const WRONG = 'wrong-secret'
const PASSWORDS = [ROOT_PASSWORD, APP.password, ANNA.password, 'second-secret', 'old-secret', WRONG]

const base64 = (text: string): string => Buffer.from(text).toString('base64')
const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex')

/** Each password in every form in which a client sends it. */
const SECRETS = PASSWORDS.flatMap((password) => [
  password,
  Buffer.from(password).toString('latin1'),
  sha256(password),
  base64(password),
  ...['root', APP.username, ANNA.username].map((user) => base64(`${user}:${password}`)),
])

function readFiles(directory: string): string {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name), 'utf8'))
    .join('\n')
}

async function get(node: RbacNode, path: string, token = ROOT): Promise<Response> {
  const { host, port } = (await readEndpointsJson(node.directory)).http
  return fetch(`http://${host}:${port}${path}`, { headers: { authorization: `Basic ${base64(token)}` } })
}

/** Sends passwords in requests that fail, including a password in place of the user name. */
async function makeMistakes(node: RbacNode, redis: Redis): Promise<void> {
  for (const line of [
    `AUTH ${WRONG}`,
    `AUTH ${WRONG} app`,
    `HELLO 2 AUTH app ${WRONG}`,
    `ACL SETUSER app >${WRONG} #${sha256(WRONG)} bad-rule`,
    `ACL SETUSER app ${WRONG}`,
    `CONFIG SET requirepass ${WRONG} no-such-parameter 1`,
    `HOLDFAST.ONCE client 1 AUTH ${WRONG}`,
  ]) {
    const [command = '', ...args] = line.split(' ')
    await assert.rejects(redis.call(command, ...args), line)
  }
  await refusal(() => node.root.createUser({ ...ANNA, password: WRONG }))
  await refusal(() => node.root.updateUser({ ...ANNA, oldPassword: WRONG, newPassword: 'old-secret' }))
  for (const token of [`anna:${WRONG}`, `${WRONG}:anna`, WRONG])
    assert.equal((await rest(node, token, 'collections/list')).status, 401)
  assert.notEqual((await rest(node, ROOT, 'users/create', { userName: 'anna', password: WRONG })).code, 0)
  assert.equal((await get(node, '/dashboard/', `${WRONG}:${WRONG}`)).status, 401)
}

async function collectOutputs(t: TestContext, node: RbacNode, redis: Redis): Promise<Map<string, string>> {
  const outputs = new Map<string, string>()
  for (const line of [
    'SLOWLOG GET -1',
    'ACL LOG 128',
    'ACL LIST',
    'ACL GETUSER app',
    'CLIENT LIST',
    'INFO all',
  ]) {
    const [command = '', ...args] = line.split(' ')
    outputs.set(line, JSON.stringify(await redis.call(command, ...args)))
  }
  outputs.set('SelectUser', JSON.stringify(await succeeded(node.root.describeUser(ANNA))))
  for (const path of ['/status', '/metrics', '/dashboard/state']) {
    const response = await get(node, path)
    assert.equal(response.status, 200, path)
    outputs.set(path, await response.text())
  }
  for (const line of [
    'support-bundle',
    'export table docs --to docs',
    'status --json',
    'log-dump --entries',
  ]) {
    const cwd = await temporaryDirectory(t)
    const environment = { HOLDFAST_DATA_DIR: node.directory, HOLDFAST_PASSWORD: ROOT_PASSWORD }
    const { code, out, err } = await runHoldfast(t, line.split(' '), { cwd, environment })
    assert.equal(code, 0, err)
    outputs.set(line, out + err + readFiles(cwd))
  }
  return outputs
}

test('no password, digest, hash or cluster key appears in logs, reports or exports', async (t) => {
  const node = await startRbacNode(t, ['--log-level', 'debug'])
  let outputs = new Map<string, string>()
  await withClients(
    node.directory,
    async (redis, milvus) => {
      await redis.call('CONFIG', 'SET', 'slowlog-log-slower-than', '0', 'slowlog-max-len', '1000')
      await writeBaseUsers(redis, milvus)
      await writeTailUsers(redis, milvus)
      await checkUsers(node.directory, ROOT_PASSWORD)
      await makeMistakes(node, redis)
      outputs = await collectOutputs(t, node, redis)
    },
    ROOT_LOGIN,
  )
  const { RBAC_meta } = await succeeded(node.root.backupRBAC({}))
  const saltsAndHashes = JSON.stringify(RBAC_meta).match(/[\da-f]{32,}/g) ?? []
  assert.equal(saltsAndHashes.length, 5)
  node.process.kill('SIGTERM')
  await node.process.exited
  outputs.set('log', node.process.out() + node.process.err())

  assert.match(outputs.get('log') ?? '', /"category":"failedLogin","user":"\(unknown user\)"/)
  assert.match(outputs.get('support-bundle') ?? '', /"action": "CreateCredential"/)
  assert.match(outputs.get('SLOWLOG GET -1') ?? '', /\["ACL","\(redacted\)"\]/)
  const { key } = JSON.parse(readFileSync(join(node.directory, CLUSTER_KEY_FILE), 'utf8')) as { key: string }
  const keyForms = [key, Buffer.from(key).toString('hex'), Buffer.from(key, 'hex').toString('base64')]
  for (const [name, text] of outputs)
    for (const secret of [...SECRETS, ...saltsAndHashes, ...keyForms])
      assert(!text.includes(secret), `${name}: ${secret}`)
  // The WAL and the engine hold the hashes, and nothing from which they were derived.
  const stored = readFiles(node.directory)
  for (const hash of saltsAndHashes) assert(stored.includes(hash))
  for (const secret of SECRETS) assert(!stored.includes(secret), `data directory: ${secret}`)
})
