/** `holdfast import redis` from real Redis, Valkey and Kvrocks servers into a real node. Run setup.sh first. */

import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { MAIN } from '../../support/cli-main.ts'
import { type RunningNodes, startNodes } from '../differential/node-endpoint.ts'
import { type Endpoint, freePort } from '../differential/redis-server.ts'
import { connectRespClient, type RespClient } from '../differential/resp-client.ts'
import { isError } from '../differential/resp-reply.ts'
import { type PeerName, startPeer } from './peer-servers.ts'

/** Adds Valkey, Kvrocks (an installation of almost 1 GB) and a key of 140 MiB. Needs `setup.sh all`. */
const FULL = { skip: process.env['IMPORT_FULL'] === '1' ? false : 'set IMPORT_FULL=1' }
const PASSWORD = 'p@ss word'
const FAR_MS = '4102444800000'
const LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"

const words = (line: string): string[] => line.split(' ')
const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at))

const DATA: readonly string[][] = [
  ['set', 'binary\0\xff', '\r\n\0\xfe'],
  ['set', 'large', 'x'.repeat(300_000)],
  ['rpush', 'long list', ...numbers(1_200)],
  ['sadd', 'large set', ...numbers(1_200)],
  ['hset', 'large hash', ...numbers(2_400)],
  ['zadd', 'large zset', ...numbers(2_400)],
  ...numbers(600).map((number) => words(`xadd events ${number}-1 n ${number}`)),
  ...[
    'rpush list a b a',
    'sadd set a',
    'hset hash f v',
    'zadd zset 0.1 a -inf b 1e100 c',
    'setbit bits 100 1',
  ].map(words),
  ...[
    `pexpireat list ${FAR_MS}`,
    'xadd empty 5-5 a b',
    'xdel empty 5-5',
    'xgroup create events workers 0',
  ].map(words),
  words('xreadgroup group workers alice count 2 streams events >'),
]

const CHECKS: readonly string[][] = [
  ['get', 'binary\0\xff'],
  ['get', 'large'],
  ['lrange', 'long list', '0', '-1'],
  ['smismember', 'large set', ...numbers(1_201)],
  ['hmget', 'large hash', ...numbers(2_400)],
  ['zrange', 'large zset', '0', '-1', 'withscores'],
  ...[
    'lrange list 0 -1',
    'smembers set',
    'hgetall hash',
    'zrangebyscore zset -inf 0.1',
    'getbit bits 100',
    'ttl set',
  ].map(words),
  ...[
    'xrange events - +',
    'xpending events workers',
    'xreadgroup group workers bob count 1 streams events >',
  ].map(words),
  words('xadd empty 5-6 a b'),
]

let nodes: RunningNodes
let node: Endpoint
let target: RespClient
before(async () => {
  nodes = await startNodes(1)
  node = nodes.endpoints[0] as Endpoint
  target = await connectRespClient(node)
})
after(async () => {
  target.close()
  await nodes.stop()
})

async function texts(...lines: string[]): Promise<unknown[]> {
  return (await target.pipeline(lines.map(words))).map((reply) => 'text' in reply && reply.text)
}

type Result = { readonly code: unknown; readonly stdout: string; readonly stderr: string }

function runImport(
  from: string,
  flags: readonly string[] = [],
  to: Endpoint = node,
  variables: NodeJS.ProcessEnv = {},
): Promise<Result> {
  const args = [MAIN, 'import', 'redis', '--from', from, '--redis', `${to.host}:${to.port}`, ...flags]
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env: { ...process.env, ...variables } }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, stdout, stderr }),
    ),
  )
}

async function openSource(
  t: TestContext,
  name: PeerName,
  data: readonly string[][],
  settings: Readonly<Record<string, string>> = {},
): Promise<{ source: RespClient; url: string }> {
  const server = await startPeer(name, {
    requirepass: PASSWORD,
    ...settings,
    ...(name === 'kvrocks' ? {} : { databases: '32' }),
  })
  const source = await connectRespClient(server.endpoint)
  t.after(async () => {
    source.close()
    await server.stop()
  })
  assert.deepEqual((await source.pipeline([['auth', PASSWORD], ...data])).filter(isError), [])
  await target.pipeline([['select', '0'], ['flushall'], ['function', 'flush']])
  return { source, url: `redis://:${encodeURIComponent(PASSWORD)}@127.0.0.1:${server.endpoint.port}` }
}

for (const name of ['redis-6.2', 'redis-7.2', 'redis-8', 'valkey', 'kvrocks'] as const) {
  test(`${name}: every type is imported with its expiry`, name.startsWith('redis') ? {} : FULL, async (t) => {
    const { source, url } = await openSource(t, name, DATA)
    const result = await runImport(url)
    assert.equal(result.code, 0, result.stderr)
    assert.match(result.stdout, new RegExp(`from ${name.split('-')[0]}.*\\nCopied and verified 13 keys`, 'i'))
    assert.deepEqual(await target.pipeline(CHECKS), await source.pipeline(CHECKS))
    const expiry = await target.call('pexpiretime', 'list')
    assert.ok(
      'text' in expiry &&
        Math.abs(Number(expiry.text) - Number(FAR_MS)) <= (name === 'redis-6.2' ? 5_000 : 0),
    )
  })
}

test('databases and functions are imported, and skipped keys and databases are reported', async (t) => {
  const { source, url } = await openSource(t, 'redis-8', [
    ['function', 'load', LIBRARY],
    ...[
      'pfadd visitors a b c',
      'hset session f v g w',
      'hpexpireat session 4000000000123 fields 1 f',
      'geoadd places 13.4 52.5 a 13.5 52.5 b',
      'set taken theirs',
    ].map(words),
    ...['vadd vectors values 2 1 0 a', 'select 3', 'set three 3', 'select 20', 'set twenty 20'].map(words),
  ])
  await target.call('set', 'taken', 'ours')
  const first = await runImport(url)
  assert.equal(first.code, 1)
  const checks = ['select 0', 'hpexpiretime session fields 2 f g', 'geodist places a b'].map(words)
  assert.deepEqual(await target.pipeline(checks), await source.pipeline(checks))
  assert.match(first.stderr, /key "vectors" in database 0: the type vectorset cannot be imported/)
  assert.match(first.stderr, /key "taken" in database 0: .* use --replace/)
  assert.match(first.stderr, /database 20: .* skipped 1 key/)
  const found = await texts(
    'get taken',
    'pfcount visitors',
    'fcall one 0',
    'select 3',
    'get three',
    'select 0',
  )
  assert.deepEqual(found, ['ours', '3', '1', 'OK', '3', 'OK'])
  const second = await runImport(`${url}/0`, ['--replace', '--match', '[tv][ai]*'])
  assert.equal(second.code, 0, second.stderr)
  assert.match(second.stdout, /verified 1 key .*\nAlready present and equal: 1 key/)
  assert.deepEqual(await texts('get taken'), ['theirs'])
})

/** Forwards to the source, and closes the connection when a list's second page is requested for the `ordinal`th time. */
async function interruptingUrl(t: TestContext, url: string, ordinal: number): Promise<string> {
  const { port } = new URL(url)
  let requests = 0
  const proxy = createServer((client) => {
    const server = connect(Number(port), '127.0.0.1')
    const close = (): void => [client, server].forEach((socket) => void socket.destroy())
    for (const socket of [client, server]) socket.on('error', close).on('close', close)
    server.pipe(client)
    client.on('data', (request) =>
      request.includes('\r\n999\r\n') && ++requests === ordinal ? close() : server.write(request),
    )
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  t.after(() => proxy.close())
  return url.replace(/\d+$/, String((proxy.address() as AddressInfo).port))
}

test('an interrupted import leaves a large key absent or unchanged, and the next run completes it', async (t) => {
  const keys = ['new', 'old', 'tagged{a}', 'untagged{}']
  const data = keys.map((key) => ['rpush', key, ...numbers(1_200)])
  const { source, url } = await openSource(t, 'redis-7.2', [...data, ['pexpireat', 'new', FAR_MS]])
  await target.call('set', 'old', 'ours')
  // The importer reads a key twice if the target has one of that name: to compare it, and to copy it.
  for (const [key, ordinal] of [
    ['new', 1],
    ['old', 2],
  ] as const) {
    const { stderr } = await runImport(await interruptingUrl(t, url, ordinal), ['--replace', '--match', key])
    assert.match(stderr, /can't import/)
  }
  assert.deepEqual(await texts('exists new', 'get old', 'dbsize'), ['0', 'ours', '3'])
  const staged = JSON.stringify(await target.call('keys', '*')).match(/\w+:holdfast-import:\d+/g) ?? []
  const lifetimes = await texts(...staged.map((key) => `ttl ${key}`))
  assert.deepEqual(
    lifetimes.map((seconds) => Number(seconds) > 0),
    [true, true],
  )
  const result = await runImport(url, ['--replace'])
  assert.equal(result.code, 0, result.stderr)
  const checks = ['dbsize', ...keys.flatMap((key) => [`lrange ${key} 0 -1`, `pexpiretime ${key}`])].map(words)
  assert.deepEqual(await target.pipeline(checks), await source.pipeline(checks))
})

test('a list that exceeds the transaction size limit is imported completely', FULL, async (t) => {
  const fill = "for n = 1, 140 do redis.call('rpush', KEYS[1], string.rep('x', 2^20) .. n) end"
  const { source, url } = await openSource(t, 'valkey', [['eval', fill, '1', 'wide']])
  const result = await runImport(url)
  assert.equal(result.code, 0, result.stderr)
  const checks = ['llen wide', 'lindex wide 0', 'lindex wide -1'].map(words)
  assert.deepEqual(await target.pipeline(checks), await source.pipeline(checks))
})

test('oversized values and a denied command are reported, and the other keys are imported', async (t) => {
  const { url } = await openSource(t, 'redis-7.2', [
    ['rpush', 'list', 'a', 'x'.repeat(2_000_000)],
    ...['setrange huge 2000000 x', 'set small 1'].map(words),
    words('acl setuser reader on >secret ~* +@read +@connection +info'),
  ])
  await target.pipeline(['config set proto-max-bulk-len 1mb', 'set huge old'].map(words))
  const result = await runImport(url.replace(/\/\/.*@/, '//reader:secret@'), ['--replace'])
  await target.call(...words('config set proto-max-bulk-len 64mb'))
  assert.equal(result.code, 1)
  assert.match(result.stderr, /key "huge" in database 0: a value of 2000001 bytes exceeds max-value-size/)
  assert.match(result.stderr, /key "list" in database 0: a value of 2000000 bytes exceeds/)
  assert.match(result.stderr, /function libraries: NOPERM/)
  assert.deepEqual(await texts('get huge', 'get small', 'exists list'), ['old', '1', '0'])
})

test('rediss:// verifies the certificate', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-tls-'))
  t.after(() => rm(directory, { recursive: true }))
  const file = (name: string): string => join(directory, name)
  const request = 'req -x509 -newkey ed25519 -nodes -subj /CN=source -addext subjectAltName=IP:127.0.0.1'
  execFileSync('openssl', words(`${request} -keyout tls.key -out tls.crt`), { cwd: directory, stdio: 'pipe' })
  const port = await freePort()
  await openSource(t, 'redis-7.2', [words('set secure 1')], {
    'tls-port': String(port),
    'tls-cert-file': file('tls.crt'),
    'tls-key-file': file('tls.key'),
    'tls-auth-clients': 'no',
  })
  const run = (variables: NodeJS.ProcessEnv): Promise<Result> =>
    runImport(`rediss://127.0.0.1:${port}`, [], node, { REDISCLI_AUTH: PASSWORD, ...variables })
  assert.match((await run({})).stderr, /certificate/)
  const trusted = await run({ NODE_EXTRA_CA_CERTS: file('tls.crt') })
  assert.equal(trusted.code, 0, trusted.stderr)
  assert.deepEqual(await texts('get secure'), ['1'])
})

test('a wrong URL, password or target is refused', async (t) => {
  const { url } = await openSource(t, 'redis-7.2', [])
  const other = await startPeer('redis-7.2')
  t.after(() => other.stop())
  const results = await Promise.all([
    runImport('http://:secret@127.0.0.1:1'),
    runImport(url.replace('word', 'wrong')),
    runImport(url, [], other.endpoint),
    runImport(`redis://127.0.0.1:${node.port}`),
  ])
  const expected = [
    /is not a Redis URL/,
    /the source rejected the password/,
    /not a Holdfast node/,
    /the same cluster/,
  ]
  for (const [at, { code, stderr }] of results.entries()) {
    assert.equal(code, 1)
    assert.match(stderr, expected[at] as RegExp)
    assert.doesNotMatch(stderr, /secret|wrong/)
  }
})
