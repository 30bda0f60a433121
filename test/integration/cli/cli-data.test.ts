/** `holdfast keys` and `holdfast tables` on a demo with sample data, and the data browser's defence against other sites. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType } from '@zilliz/milvus2-sdk-node'
import { runProgram } from '../../../src/cli/program.ts'
import { connect, type Database } from '../../../src/index.ts'
import { readEndpointsJson, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'
import { addUser, startRbacNode } from '../rbac-node.ts'

type Output = { readonly code: number; readonly out: string; readonly err: string }
type Cli = (...words: readonly string[]) => Promise<Output>
type Hits = { readonly hits: readonly { id: number; score: number; row: { name: string } }[] }

const ESCAPE = '\x1b]0;title\x07\x9b2J\u202e'

function cliOf(directory: string, environment: Record<string, string> = {}): Cli {
  return async (...words) => {
    let [out, err] = ['', '']
    const code = await runProgram([...words, '--data-dir', directory], {
      environment,
      processId: 1,
      write: (text) => void (out += text),
      writeError: (text) => void (err += text),
      exit: (exit) => assert.fail(`exit ${exit}`),
    })
    assert.doesNotMatch((out + err).replaceAll('\n', ''), /[\p{Cc}\u202e]/u)
    return { code, out, err }
  }
}

async function text(output: Promise<Output>): Promise<string> {
  const { code, out, err } = await output
  assert.equal(code, 0, err)
  return out
}

async function json<Result = Record<string, unknown>>(
  cli: Cli,
  ...words: readonly string[]
): Promise<Result> {
  return JSON.parse(await text(cli(...words, '--json'))) as Result
}

async function fails(output: Promise<Output>, message: RegExp): Promise<void> {
  const { code, out, err } = await output
  assert.deepEqual([code, out], [1, ''])
  assert.match(err, message)
}

test('the data of a demo', async (t) => {
  const directory = await temporaryDirectory(t)
  const flags = ['--nodes=1', '--random-ports', '--sample-data', '--data-dir', directory]
  const demo = startHoldfast(t, ['demo', ...flags])
  await demo.waitForOutput(/Stop: +Ctrl-C/)
  const { redis, http } = await readEndpointsJson(join(directory, 'n1'))
  const db = await connect(`holdfast://127.0.0.1:${redis.port}`)
  t.after(() => db.close())
  const cli = cliOf(directory)
  await t.test('collections are listed, described, queried and searched', () => checkCollections(cli))
  await t.test('every vector type is shown and searched', (inner) => checkVectors(inner, cli, directory))
  await t.test('keys of every type are listed and shown', () => checkKeys(cli))
  await t.test('cursors visit each key and element once', () => checkCursors(cli, db))
  await t.test('stored control characters never reach the terminal', () => checkEscapes(cli, db))
  await t.test('queues and jobs are listed, and failed jobs are retried', () => checkQueues(cli, db))
  await t.test('without a password, other sites cannot read data', () => checkSites(http.port))
  // Stop the demo with SIGTERM: after SIGKILL, its node would still write to the directory while the test removes it.
  demo.kill('SIGTERM')
  await demo.exited
})

async function checkCollections(cli: Cli): Promise<void> {
  assert.match(await text(cli('tables', 'list')), /\nproducts +240 +vector FloatVector\(8\)/)
  assert.match(await text(cli('tables', 'describe', 'products')), /\nid +integer +primary key\n[^]*COSINE/)
  const query = ['tables', 'query', 'products', '--filter', 'price > 130 or id == 2', '--limit', '2']
  const first = await cli(...query)
  assert.match(first.out, /^id +text +name +category +price +in_stock\n +2 .*red wool hat/)
  const after = /--after (\d+)/.exec(first.err)?.[1] ?? ''
  const next = await json<{ rows: { id: number }[] }>(cli, ...query, '--after', after, '--fields', 'id')
  assert.deepEqual([after, next.rows], ['13', [{ id: 19 }, { id: 55 }]])
  const search = (...words: string[]): Promise<Hits> => json(cli, 'tables', 'search', 'products', ...words)
  assert.equal((await search('--text', 'teal waterproof hammocks')).hits[0]?.row.name, 'teal nylon hammock')
  assert.equal((await search('--vector', '0.9,0.1,0.1,1,0.3,1,0,0.2')).hits[0]?.id, 1)
  for (const field of ['vector', 'text']) {
    const { hits } = await search('--like', '1', '--field', field, '--limit', '3')
    assert.deepEqual([hits.length, hits.some(({ id }) => id === 1)], [3, false])
  }
  assert.match(
    await text(cli('tables', 'search', 'products', '--like', '1')),
    /^ *id +SCORE.*\n *\d+ +0\.9\d{3} /,
  )
  await fails(cli('tables', 'query', 'products', '--filter', 'prize > 1'), /prize/)
  await fails(cli('tables', 'query', 'products', '--limit', 'x'), /from 1 to 10000/)
  await fails(cli('tables', 'query', 'none'), /collectionNotFound/)
  await fails(cli('tables', 'search', 'products'), /exactly one of --text/)
  await fails(cli('tables', 'search', 'products', '--like', '999'), /no row has the primary key 999/)
  await fails(cli('tables', 'search', 'products', '--vector', '1,2'), /2 dimensions, not 8/)
}

async function checkVectors(t: TestContext, cli: Cli, directory: string): Promise<void> {
  const milvus = await connectMilvus(t, { address: await milvusAddress(join(directory, 'n1')) })
  const collection_name = 'kinds'
  const vectors = [
    { name: 'half', data_type: DataType.Float16Vector, dim: 2, metric_type: 'L2' },
    { name: 'brain', data_type: DataType.BFloat16Vector, dim: 2, metric_type: 'L2' },
    { name: 'bits', data_type: DataType.BinaryVector, dim: 8, metric_type: 'HAMMING' },
    { name: 'sparse', data_type: DataType.SparseFloatVector, metric_type: 'IP' },
  ]
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    ...vectors.map(({ metric_type: _, ...field }) => field),
  ]
  await succeeded(milvus.createCollection({ collection_name, fields }))
  const data = [1, 2].map((id) => ({
    id,
    half: [id, -0.5],
    brain: [id, -0.5],
    bits: [id],
    sparse: { 7: 0.1 },
  }))
  await succeeded(milvus.insert({ collection_name, data }))
  assert.match(await text(cli('tables', 'list')), /\nkinds +- /)
  await fails(cli('tables', 'query', 'kinds'), /not loaded/)
  for (const { name, metric_type } of vectors)
    await succeeded(
      milvus.createIndex({ collection_name, field_name: name, index_type: 'AUTOINDEX', metric_type }),
    )
  await succeeded(milvus.loadCollection({ collection_name }))
  assert.deepEqual((await json(cli, 'tables', 'query', 'kinds', '--fields', '*'))['rows'], data)
  for (const { name } of vectors) {
    const search = ['tables', 'search', 'kinds', '--field', name]
    const vector = JSON.stringify(data[0]?.[name as 'half'])
    assert.equal((await json<Hits>(cli, ...search, '--vector', vector)).hits.length, 2)
    assert.equal((await json<Hits>(cli, ...search, '--like', '1')).hits[0]?.id, 2)
  }
}

async function checkKeys(cli: Cli): Promise<void> {
  assert.match(await text(cli('keys', 'scan', 'session:*')), /\nsession:3 +string +\d+ +3h\n/)
  assert.match(await text(cli('keys', 'scan', '--type', 'zset')), /^KEY.*\nshop:points +zset +8 +-\n$/)
  assert.equal(await text(cli('keys', 'scan', '--db', '1')), '')
  assert.equal(await text(cli('keys', 'show', 'shop:motto')), 'Gear for every season\n')
  const first = async (key: string): Promise<unknown> =>
    (await json<{ value: unknown[] }>(cli, 'keys', 'show', key)).value[0]
  assert.deepEqual(await first('shop:points'), { member: 'Ada', score: 0 })
  assert.equal(await first('cart:1'), 'product 3')
  assert.match(await text(cli('keys', 'show', 'customer:1')), /\nname +Ada\n/)
  assert.match(await text(cli('keys', 'show', 'shop:colors')), /\nteal\n/)
  assert.match(await text(cli('keys', 'show', 'shop:orders')), /\d-0 +customer: 1, product: 17/)
  await fails(cli('keys', 'show', 'none'), /the key does not exist/)
  await fails(cli('keys', 'scan', '--type', 'json'), /must be one of string, hash/)
  await fails(cli('keys', 'scan', '--db', '16'), /out of range/)
  await fails(cli('keys', 'show', 'cart:1', '--cursor', 'x'), /cursor is not valid/)
}

async function checkQueues(cli: Cli, db: Database): Promise<void> {
  type Jobs = { jobs: { id: string; error: string | null }[]; cursor: string | null }
  const queue = db.queues.get('mäil')
  const ids = await Promise.all(Array.from({ length: 1_003 }, (_, to) => queue.add({ to })))
  const worker = queue.work((job) => job.fail(`refused${ESCAPE}`), { concurrency: 200 })
  while ((await queue.stats()).failed < ids.length) await sleep(20)
  await worker.stop()
  ids.push(await queue.add('now'), await queue.add('later', { delayMs: 1e9 }))
  assert.match(await text(cli('queues', 'list')), /\nmäil +1 +1 +0 +1,?003 +0 /)
  assert.match(await text(cli('keys', 'scan', 'mä*')), /\nmäil +queue +1,?005 /)
  assert.match(await text(cli('keys', 'show', 'mäil')), /\n\d+ +failed +1 +\S+Z +refused\\x1b.* \{"to":0\}\n/)
  assert.match(await text(cli('queues', 'jobs', 'mäil', '--state', 'delayed')), /^ID.*\n.*Z +"later"\n$/)
  const first = await json<Jobs>(cli, 'queues', 'jobs', 'mäil', '--limit', '5000')
  const rest = await json<Jobs>(cli, 'queues', 'jobs', 'mäil', '--cursor', String(first.cursor))
  assert.deepEqual(
    [...first.jobs, ...rest.jobs].map(({ id }) => id),
    ids,
  )
  assert.deepEqual(
    [first.jobs[0]?.error, rest.jobs.at(-1)?.error, rest.cursor],
    [`refused${ESCAPE}`, null, null],
  )
  await fails(cli('queues', 'jobs', 'mäil', '--state', 'done'), /must be one of failed/)
  await fails(cli('queues', 'jobs', 'mäil', '--cursor', 'x'), /cursor is not valid/)
  await fails(cli('queues', 'retry', 'customer:1', '--all'), /is a hash, not a queue/)
  await fails(cli('queues', 'retry', 'mäil'), /either --id or --all/)
  assert.equal(await text(cli('queues', 'retry', 'mäil', `--id=${ids[0]}`)), 'retried 1 job\n')
  await fails(cli('queues', 'retry', 'mäil', `--id=${ids[0]}`), /no failed job/)
  assert.equal((await queue.stats()).failed, 1_002)
  // This worker fails each job again, which must not prolong the command.
  await using _ = queue.work((job) => job.fail('again'), { concurrency: 200 })
  while ((await queue.stats()).failed < 1_004) await sleep(20)
  assert.deepEqual(await json(cli, 'queues', 'retry', 'mäil', '--all'), { retried: 1_004 })
  await queue.configure({ rate: { max: 5, perMs: 500 }, groupConcurrency: 2 })
  await queue.schedule(`digest${ESCAPE}`, { cron: '0 6 1 1 *', data: null })
  assert.equal(await text(cli('queues', 'pause', 'mäil')), 'paused mäil\n')
  assert.match(
    await text(cli('queues', 'show', 'mäil')),
    / paused; 5 per 0.5 s, 2 active per group\n\nSCHEDULE.*\n"digest\\x1b.* 0 6 1 1 \* +UTC +\d+-01-01T06/,
  )
  assert.deepEqual(await json(cli, 'queues', 'resume', 'mäil'), { paused: false })
  assert.equal((await queue.settings()).paused, false)
  await fails(cli('queues', 'pause', 'mail'), /does not exist/)
}

async function checkCursors(cli: Cli, { keys }: Database): Promise<void> {
  const names = Array.from({ length: 700 }, (_, at) => `many:${at}`)
  await Promise.all(
    names.flatMap((name, at) => [keys.set(name, ''), keys.command('xadd', 'x', `1-${at}`, 'f', 'v')]),
  )
  await Promise.all([keys.command('sadd', 's', ...names), keys.command('rpush', 'l', ...names)])
  const collect = async (limit: number, ...words: string[]): Promise<string[]> => {
    const items: string[] = []
    for (let cursor: string[] | null = []; cursor !== null;) {
      const page: { keys?: object[]; value?: object[]; cursor: string | null } = await json(
        cli,
        'keys',
        ...words,
        `--limit=${limit}`,
        ...cursor,
      )
      const found = page.keys ?? page.value ?? []
      if (page.cursor !== null) assert.equal(found.length, limit)
      items.push(...found.map((item) => JSON.stringify(item)))
      cursor = page.cursor === null ? null : ['--cursor', page.cursor]
    }
    assert.equal(new Set(items).size, items.length)
    return items
  }
  assert.equal((await collect(9, 'scan', 'many:*7')).length, 70)
  for (const key of ['s', 'l', 'x']) assert.equal((await collect(300, 'show', key)).length, 700, key)
}

async function checkEscapes(cli: Cli, { keys, tables }: Database): Promise<void> {
  await keys.setFields(`odd:${ESCAPE}`, { [ESCAPE]: Uint8Array.of(0xff) })
  await keys.set('lines', `a\nb${ESCAPE}`)
  const shown = /^"odd:.*"/m.exec(await text(cli('keys', 'scan', 'odd:*')))?.[0] ?? ''
  assert.match(await text(cli('keys', 'show', shown)), /"\\x1b\]0;title.*"\\xff"/)
  assert.deepEqual((await json(cli, 'keys', 'show', shown))['value'], [
    { field: ESCAPE, value: { base64: '/w==' } },
  ])
  assert.match(await text(cli('keys', 'show', 'lines')), /^"a\\nb\\x1b/)
  const odd = await tables.create('odd', { dimension: 2, id: 'string' })
  await odd.insert(
    [ESCAPE, 'z'].map((id) => ({ id, vector: [0.1, 1], [ESCAPE]: [ESCAPE], big: 2n ** 63n - 1n })),
  )
  assert.match(await text(cli('tables', 'query', 'odd', '--limit', '1')), /9223372036854775807/)
  assert.match(
    await text(cli('tables', 'search', 'odd', '--like', 'z', '--json')),
    /"big":9223372036854775807/,
  )
  await fails(cli('tables', 'search', 'odd', '--like', `${ESCAPE}?`), /no row has/)
}

async function statusOf(
  port: number,
  path: string,
  headers: Record<string, string>,
): Promise<number | undefined> {
  const [response] = (await once(get({ host: '127.0.0.1', port, path, headers }), 'response')) as [
    IncomingMessage,
  ]
  assert.equal(response.headers['access-control-allow-origin'], undefined)
  return response.resume().statusCode
}

async function checkSites(port: number): Promise<void> {
  const path = '/data/api/value?key=shop:motto'
  for (const host of ['127.0.0.1', 'localhost', '[::1]'].map((name) => `${name}:${port}`))
    assert.equal(await statusOf(port, path, { host, origin: `http://${host}` }), 200, host)
  const rebound = { host: `site.example:${port}`, 'sec-fetch-site': 'same-origin' }
  for (const headers of [
    rebound,
    { ...rebound, authorization: `Basic ${btoa('default:anything')}` },
    { ...rebound, 'x-forwarded-host': 'localhost' },
    { host: '127.0.0.1.site.example' },
    { host: 'localhost.site.example' },
    { origin: 'http://site.example' },
    { origin: 'null' },
    { 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'same-site' },
  ])
    for (const guarded of [path, '/dashboard/state'])
      assert.equal(await statusOf(port, guarded, headers), 403, JSON.stringify(headers))
  for (const open of ['/status', '/metrics', '/readyz', '/dashboard/'])
    assert.equal(
      await statusOf(port, open, { host: 'holdfast.example', origin: 'http://other.example' }),
      200,
      open,
    )
}

test("with a password, the data shown follows the user's privileges, and any host name is accepted", async (t) => {
  const node = await startRbacNode(t)
  for (const collection_name of ['mine', 'theirs'])
    await succeeded(node.root.createCollection({ collection_name, dimension: 2 }))
  const token = await addUser(node, 'anna', [['CollectionReadOnly', 'default', 'mine']])
  const anna = cliOf(node.directory, { HOLDFAST_USER: 'anna', HOLDFAST_PASSWORD: 'anna-secret' })
  assert.match(await text(anna('tables', 'list')), /^NAME.*\nmine +0 .*\n$/)
  await fails(anna('tables', 'query', 'theirs'), /permissionDenied/)
  await fails(anna('keys', 'scan'), /NOPERM/)
  await fails(cliOf(node.directory)('keys', 'scan'), /requires a password/)
  await fails(cliOf(node.directory, { HOLDFAST_PASSWORD: 'wrong' })('keys', 'scan'), /rejected the password/)
  const { port } = (await readEndpointsJson(node.directory)).http
  const [path, host] = ['/data/api/rows?collection=mine', 'holdfast.example']
  assert.equal(await statusOf(port, path, { host }), 401)
  assert.equal(await statusOf(port, path, { host, authorization: `Basic ${btoa(token)}` }), 200)
})
