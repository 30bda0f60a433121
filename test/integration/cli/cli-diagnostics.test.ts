/** `holdfast profile`, `log-level`, `support-bundle` and the latency checks of `holdfast doctor`, on real nodes. */
import assert from 'node:assert/strict'
import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import { startOne } from '../counting-clients.ts'
import { occupyPort, readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'

const PASSWORD = 'password-4f1c'
const BACKUP_KEY = 'ab12'.repeat(16)

async function setUp(t: TestContext, flags: readonly string[] = []) {
  const node = await startOne(t, 'n1', null, 1, ['--password', PASSWORD, ...flags])
  const cwd = await temporaryDirectory(t)
  const redis = new Redis({
    ...(await readEndpointsJson(node.data)).redis,
    password: PASSWORD,
    retryStrategy: () => null,
  })
  t.after(() => redis.disconnect())
  const cli = (words: string, password = PASSWORD) =>
    runHoldfast(t, words.split(' '), {
      cwd,
      environment: { HOLDFAST_DATA_DIR: node.data, HOLDFAST_PASSWORD: password },
    })
  return { node, cwd, redis, cli }
}

test('profiles show the code that a loaded node runs, in the main and search threads', async (t) => {
  const { node, cwd, redis, cli } = await setUp(t)
  assert.match((await cli('profile cpu --thread search')).err, /search thread is not running/)
  const milvus = await connectMilvus(
    t,
    { address: await milvusAddress(node.data) },
    { username: 'root', password: PASSWORD },
  )
  const collection_name = 'points'
  await succeeded(milvus.createCollection({ collection_name, dimension: 2, consistency_level: 'Strong' }))
  await succeeded(
    milvus.insert({
      collection_name,
      data: Array.from({ length: 2_000 }, (_, id) => ({ id, vector: [1, id] })),
    }),
  )
  // Many vectors per request, so that even a few requests outlast the profiler's sampling interval.
  const data = Array.from({ length: 500 }, (_, at) => [at, 2])
  const search = () => succeeded(milvus.search({ collection_name, data, limit: 2 }))
  await search()
  // Likewise, one batch of values exceeds the heap profiler's sampling interval.
  const value = 'private value'.repeat(400)
  let written = 0
  const write = () => Promise.all(Array.from({ length: 50 }, () => redis.set(`key:${written++}`, value)))
  for (const [words, file, load, expected] of [
    ['cpu', 'main.cpuprofile', write, /"nodes":.*src\/replica\/.*"timeDeltas":\[\d/],
    ['heap', 'main.heapprofile', write, /"head":.*src\/(state\/keys|replica|redis)\/.*"samples":\[\{/],
    ['cpu --thread search', 'search.cpuprofile', search, /"nodes":.*src\/state\/tables\/view\//],
  ] as const) {
    let isDone = false
    const profiling = cli(`profile ${words} --duration 1s -o ${file}`).finally(() => {
      isDone = true
    })
    while (!isDone) await load()
    assert.equal((await profiling).code, 0, (await profiling).err)
    const text = await readFile(join(cwd, file), 'utf8')
    assert.ok(expected.test(JSON.stringify(JSON.parse(text))), file)
    assert.ok(!text.includes(PASSWORD) && !text.includes('private value'))
  }
})

test('a profile requires the password, overwrites no file, excludes concurrent profiles and ends at shutdown', async (t) => {
  const { node, cwd, redis, cli } = await setUp(t)
  await writeFile(join(cwd, 'taken'), 'mine')
  assert.match((await cli('profile cpu', 'wrong')).err, /rejected the password/)
  assert.match((await cli('profile cpu -o taken')).err, /already exists/)
  assert.deepEqual([await readdir(cwd), await readFile(join(cwd, 'taken'), 'utf8')], [['taken'], 'mine'])
  const profile = (...words: string[]) => redis.call('HOLDFAST.DIAGNOSTICS', 'PROFILE', ...words)
  for (const words of ['disk main 5', 'cpu other 5', 'cpu main 0', 'cpu main 120001', 'cpu main 1e3'])
    await assert.rejects(profile(...words.split(' ')), /usage: PROFILE/)
  const interrupted = assert.rejects(profile('cpu', 'main', '120000'), /nodeDraining/)
  assert.match((await cli('profile heap')).err, /another profile is being taken/)
  node.process.kill('SIGTERM')
  await interrupted
  assert.equal((await node.process.exited).code, 0)
})

test('log-level enables debug lines without a restart, until its duration ends', async (t) => {
  const { node, redis, cli } = await setUp(t, ['--log-level', 'warning'])
  const log = (level: string, text: string) => redis.eval(`redis.log(redis.LOG_${level}, '${text}')`, 0)
  await log('DEBUG', 'probe-before')
  assert.match((await cli('log-level debug')).out, /^node n1 logs at level debug for .*, then at warning\n$/)
  await log('DEBUG', 'probe-during')
  assert.match((await cli('doctor')).out, /debug logging is enabled/)
  await cli('log-level debug --duration 1s')
  await node.process.waitForOutput(/log level restored/, 'err')
  await log('DEBUG', 'probe-after')
  await log('WARNING', 'probe-end')
  const output = await node.process.waitForOutput(/probe-end/, 'err')
  assert.deepEqual(output.match(/probe-\w+/g), ['probe-during', 'probe-end'])
  for (const words of ['loud 5', 'debug', 'debug 0', 'debug 86400001', 'debug 5 5'])
    await assert.rejects(
      redis.call('HOLDFAST.DIAGNOSTICS', 'LOGLEVEL', ...words.split(' ')),
      /usage: LOGLEVEL/,
    )
  assert.deepEqual(JSON.parse((await cli('log-level --json')).out), {
    nodeId: 'n1',
    level: 'warning',
    configured: 'warning',
    remainingMs: null,
  })
})

test('a support bundle contains no secrets or user data, and is written even if a node is down', async (t) => {
  const webhook = `http://127.0.0.1:${await occupyPort(t)}/hook-token-9d2e`
  const secrets = ['--backup-key', BACKUP_KEY, '--alert-webhook', webhook]
  const { node, cwd, redis, cli } = await setUp(t, secrets)
  const second = await startOne(t, 'n2', node, 1, ['--password', PASSWORD, '--log-level', 'debug'])
  for (let count = 0; count < 10; count++) await redis.set('private-key', 'private-value')
  await redis.eval("redis.log(redis.LOG_WARNING, redis.call('GET', KEYS[1]))", 1, 'private-key')
  const strict = await cli('doctor --max-disk-latency 0')
  assert.match(strict.out, /WARNING {2}node n1: slow disk: the median of the last \d+ WAL syncs/)
  assert.match(strict.out, /WARNING {2}node n2: debug logging is enabled/)
  second.process.kill('SIGKILL')
  await second.process.exited
  const { code, err } = await cli('support-bundle')
  assert.equal(code, 0)
  assert.match(err, /^missing from node n2: everything: .*not responding/)
  const [name = ''] = await readdir(cwd)
  assert.match(name, /^holdfast-support-\d{8}T\d{6}Z\.json$/)
  assert.equal((await stat(join(cwd, name))).mode & 0o777, 0o600)
  const text = await readFile(join(cwd, name), 'utf8')
  for (const secret of [PASSWORD, BACKUP_KEY, 'hook-token-9d2e', 'private-key', 'private-value'])
    assert.ok(!text.includes(secret), secret)
  const { findings, nodes } = JSON.parse(text)
  const [{ missing, status, health, metrics, process }] = nodes
  // Once the leader has stepped down, the lost quorum precedes the findings about nodes.
  const first = findings.find(({ what }: { what: string }) => !what.startsWith('quorum lost'))
  assert.deepEqual([missing, status.nodeId, health.state, first.about], [[], 'n1', 'healthy', 'node n2'])
  assert.ok(metrics.some((line: string) => line.startsWith('holdfast_group_commit_index')))
  assert.deepEqual(process.options.password, { value: '[redacted]', source: 'flag' })
  assert.deepEqual(process.options.heartbeat, { value: '30ms', source: 'default' })
  assert.ok(process.log.some((line: { node?: string }) => line.node === 'n1'))
  assert.match(text, /"message": "script message",[^}]*"text": "\[omitted\]"/)
})
