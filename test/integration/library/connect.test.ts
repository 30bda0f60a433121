/** Behaviour specific to `connect()`: its URL, TLS, databases, footprint and handling of bad input. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { getEventListeners, once } from 'node:events'
import { type AddressInfo, createServer, Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { inspect, promisify } from 'node:util'
import { RespConnection } from '../../../src/client/resp-connection.ts'
import { openSocket } from '../../../src/client/tls-socket.ts'
import { type ConnectOptions, connect, type HoldfastError } from '../../../src/index.ts'
import { afterTick } from '../../../src/library/after-tick.ts'
import { CA, CA_FILE, pairOf, WRONG_CA } from '../../support/certificates/client-tls.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { allSamples, withUncheckedCalls } from '../operation-samples.ts'
import { ROOT_PASSWORD, startRbacNode } from '../rbac-node.ts'
import { PASSWORD, startTlsNode } from '../tls-node.ts'

const ODD_VALUES: readonly unknown[] = [
  undefined,
  null,
  true,
  -1,
  0.5,
  2 ** 53,
  Number.NaN,
  2n ** 64n,
  '',
  'Ā',
  '__proto__',
  new Date(0),
  [],
  [null],
  [[]],
  {},
  { length: 2 ** 32 },
  { toString: 1 },
  Uint8Array.of(1),
]

test('an invalid URL or option is refused without quoting the password', async () => {
  const cases: readonly (readonly [string, object?])[] = [
    ['redis://user:hunter2@127.0.0.1:1'],
    ['holdfast://hunter2@127.0.0.1:1'],
    ['holdfast://user:hunter2%@127.0.0.1:1'],
    ['holdfast://user:hunter2@127.0.0.1:1,'],
    ['holdfast://user:hunter2@127.0.0.1:70000'],
    ['holdfast://user:hunter2@127.0.0.1:1?tls=true'],
    ['holdfast://127.0.0.1:1', { tls: { ca: CA } }],
    ['holdfasts://127.0.0.1:1', { tls: { ca: 'ca.crt' } }],
    ['holdfast://127.0.0.1:1', { username: 'user' }],
    ['holdfast://127.0.0.1:1', { deadlineMs: 0 }],
    ['holdfast://127.0.0.1:1', { timeout: 1 }],
  ]
  for (const [url, options] of cases)
    await assert.rejects(connect(url, options as ConnectOptions), ({ code, message }: HoldfastError) => {
      assert.deepEqual([code, message.includes('hunter2')], ['parameterInvalid', false], url)
      return true
    })
})

test('holdfasts:// verifies the node and presents a client certificate', async (t) => {
  const node = await startTlsNode(t, ['--client-ca-file', CA_FILE])
  const address = `:${PASSWORD}@127.0.0.1:${node.redis}`
  const db = await connect(`holdfasts://${address}`, { tls: { ca: CA, ...pairOf('client') } })
  const subscription = await db.subscribe('news')
  assert.deepEqual([await db.publish('news', 'm'), await db.tables.list()], [1, []])
  await Promise.all([subscription.close(), db.close()])
  await assert.rejects(connect(`holdfasts://${address}`, { tls: { ca: WRONG_CA } }), {
    code: 'connectionFailed',
    message: /certificate/,
  })
  await assert.rejects(connect(`holdfasts://${address}`, { tls: { ca: CA } }), {
    message: /certificate required/,
  })
  await assert.rejects(connect(`holdfast://${address}`), /requires TLS/)
})

test('one node', async (t) => {
  const node = await startRbacNode(t)
  const { port } = (await readEndpointsJson(node.directory)).redis
  const url = `holdfast://root:${ROOT_PASSWORD}@127.0.0.1:${port}`

  await t.test('any number of calls add one listener to their signal', async () => {
    await using db = await connect(url)
    const table = await db.tables.create('signals', { schema: { n: 'integer' } })
    const { signal } = new AbortController()
    const counts = Promise.all(Array.from({ length: 600 }, () => table.countBy('n', { signal })))
    assert.equal(getEventListeners(signal, 'abort').length, 1)
    await counts
    await new Promise(setImmediate)
    assert.equal(getEventListeners(signal, 'abort').length, 0)
    await db.tables.drop('signals')
  })
  await t.test('a missing or wrong password is reported', async () => {
    await assert.rejects(connect(`holdfast://127.0.0.1:${port}`), { name: 'HoldfastError', code: 'NOAUTH' })
    await assert.rejects(connect(url, { password: 'wrong' }), { name: 'HoldfastError', code: 'WRONGPASS' })
  })
  await t.test('the databases of keys and collections are selected', async () => {
    await succeeded(node.root.createDatabase({ db_name: 'other' }))
    await checkDatabases(url)
  })
  await t.test('a client whose clock is wrong by days can write', async (inner) => {
    for (const days of [-3, 3]) {
      const clock = inner.mock.method(
        Date,
        'now',
        () => Math.floor(performance.timeOrigin + performance.now()) + days * 86_400_000,
      )
      const db = await connect(url, { redisDatabase: 5 })
      assert.equal(await db.keys.set('k', 'v').catch(String), true)
      await db.close()
      clock.mock.restore()
    }
  })
  await t.test('the reads and writes of a busy handle share a socket write', async (inner) => {
    await using db = await connect(url)
    const table = await db.tables.create('turns', { schema: { n: 'integer' } })
    const running = table.countBy('n')
    const writes = inner.mock.method(Socket.prototype, 'write').mock
    const inserted = table.insert([{ id: 1, n: 1 }])
    await new Promise<void>(afterTick)
    await Promise.all([running, inserted, table.count()])
    const texts = writes.calls.map(({ arguments: [text] }) => String(text))
    assert.equal(texts.filter((text) => /\r\nrowCommits\r\n.*\r\ncount\r\n/s.test(text)).length, 1)
    await db.tables.drop('turns')
  })
  await t.test('a node of an earlier release is skipped', (inner) => checkOldNode(inner, port))
  await t.test('no native module, gRPC or other package is loaded, and close() lets the process exit', () =>
    checkFootprint(url),
  )
  await t.test('a malformed call gets an error and leaves the connection usable', () => checkMalformed(port))
  await t.test('unusual values in any argument of any operation cause no internal error', () =>
    checkOddArguments(url),
  )
})

async function checkDatabases(url: string): Promise<void> {
  const [usual, other] = await Promise.all([connect(url), connect(`${url}/other`, { redisDatabase: 3 })])
  try {
    const points = await other.tables.create('points', { dimension: 2 })
    await points.insert([{ id: 1, vector: [1, 2] }])
    assert.equal((await points.search([1, 2]))[0]?.id, 1)
    assert.equal((await other.snapshots.create('points', 's')).database, 'other')
    const popped = other.keys.command('BLPOP', 'q', 0)
    await other.keys.set('a', 1)
    await other.keys.transaction([
      ['SET', 'b', 1],
      ['RPUSH', 'q', 'job'],
    ])
    assert.deepEqual(
      [await popped, await other.keys.command('MGET', 'a', 'b')],
      [
        ['q', 'job'],
        ['1', '1'],
      ],
    )
    assert.deepEqual(
      [await usual.keys.command('DBSIZE'), await usual.tables.list(), await usual.snapshots.list()],
      [0, [], []],
    )
  } finally {
    await Promise.all([usual.close(), other.close()])
  }
}

async function checkOldNode(t: TestContext, port: number): Promise<void> {
  const old = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end("+OK\r\n-ERR unknown command 'holdfast.call'\r\n"),
  )
  await once(old.listen(0, '127.0.0.1'), 'listening')
  t.after(() => old.close())
  const url = `holdfast://:${ROOT_PASSWORD}@127.0.0.1:${(old.address() as AddressInfo).port}`
  await assert.rejects(
    connect(url, { deadlineMs: 1_000 }),
    /is not a Holdfast node of release 0.13, which this library \(.+\) requires/,
  )
  const db = await connect(`${url},127.0.0.1:${port}`)
  for (let call = 0; call < 4; call++)
    assert.deepEqual([await db.keys.get('none'), await db.tables.list()], [null, []])
  await db.close()
}

async function checkFootprint(url: string): Promise<void> {
  const program = `
    import { registerHooks } from 'node:module'
    const loaded = []
    registerHooks({ load: (url, context, next) => (loaded.push(url), next(url, context)) })
    const { connect } = await import(process.argv[1])
    const db = await connect(process.argv[2] + '/other')
    await db.keys.get('k')
    await db.tables.get('points').search([1, 2])
    await db.subscribe('news')
    const waiting = db.keys.command('BLPOP', 'none', 0).catch(({ code }) => code)
    await db.keys.get('k')
    await db.close()
    const addons = process.report.getReport().sharedObjects.filter((path) => /[.](node|bare)$/.test(path))
    const heavy = loaded.filter((url) => /node_modules|node:http2|src[/](server|replica|storage)[/]/.test(url))
    console.log(JSON.stringify([await waiting, loaded.some((url) => url.endsWith('key-pipeline.ts')), addons, heavy]))`
  const words = [
    '--no-addons',
    '--input-type=module',
    '-e',
    program,
    import.meta.resolve('../../../src/index.ts'),
    url,
  ]
  const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 60_000 })
  assert.deepEqual(JSON.parse(stdout), ['closed', true, [], []])
}

async function checkMalformed(port: number): Promise<void> {
  const connection = new RespConnection(openSocket({ host: '127.0.0.1', port }, undefined))
  const call = (...words: string[]): Promise<string> =>
    connection.call(['HOLDFAST.CALL', ...words]).then(String, String)
  try {
    await connection.call(['AUTH', ROOT_PASSWORD])
    assert.match(await call('4', '0', 'list', '', ''), /only version 3 /)
    for (const version of ['1', '2'])
      for (const name of ['ping', 'hello', 'list', 'rowCommits'])
        assert.match(await call(version, '0', name, '', ''), /the library or CLI is older than release 0.13/)
    // `holdfast/client` keeps version 1.
    assert.equal(await call('1', '1', 'ping', '', ''), '1,')
    assert.match(await call('3', '-1', 'list', '', ''), /call ID/)
    assert.match(await call('3', '0', 'list', '', 'x'), /request ID/)
    for (const name of ['nosuch', 'constructor', '__proto__', 'start', 'exit'])
      assert.match(await call('3', '0', name, '', '', '\x0a\0\0\0\0'), /unimplemented/)
    for (const payload of ['', '\xff', '\x0a\xff\xff\xff\xff', '\x01', '\x0a\x01\0\0\0'.repeat(100_000)])
      assert.match(await call('3', '0', 'list', '', '', payload), /parameterInvalid/)
    assert.match(await call('3', '0', 'list', 'default', '', '\x0a\0\0', '\0\0'), /answered/)
  } finally {
    connection.close()
  }
}

/** Every way to replace one argument, or one member of an argument, with `odd`. */
function replacements(value: unknown, odd: unknown): unknown[] {
  if (typeof value !== 'object' || value === null) return []
  // A typed array can hold only values of its own type, so any other replaces it as a whole.
  if (ArrayBuffer.isView(value) && typeof odd !== typeof Object.values(value)[0]) return []
  return Object.entries(value).flatMap(([name, member]) =>
    [odd, ...replacements(member, odd)].map((replaced) =>
      Object.assign(structuredClone(value), { [name]: replaced }),
    ),
  )
}

async function checkOddArguments(url: string): Promise<void> {
  const failures = new Map<string, string>()
  await withUncheckedCalls(url, async (call) => {
    for (const [name, args] of allSamples('odd', 'odd')) {
      const calls = ODD_VALUES.flatMap((odd) => replacements(args, odd))
      // Skip `wait` calls whose second argument is not true, because they would block forever.
      const isEndless = (given: unknown[]): boolean =>
        name === 'wait' && given.length > 0 && given[1] !== true
      for (const given of ([args, [], ...calls] as unknown[][]).filter((one) => !isEndless(one)))
        await call(name, given).catch(({ code, message }: HoldfastError) => {
          if (code === undefined || code === 'internalError')
            failures.set(
              `${name}: ${message}`,
              inspect(given, { depth: 4, breakLength: Number.POSITIVE_INFINITY }),
            )
        })
    }
    assert.equal(await call('command', [['get', 'none']]), null)
  })
  assert.deepEqual([...failures], [])
}
