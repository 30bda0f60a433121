/** What a platform must pass before Holdfast accepts it. It tests the built package, and needs no program besides Node.js. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { after, type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { connect, type Database, type OpenOptions, open } from 'holdfast'
import type RocksDatabase from 'rocksdb-native'
import { loadAddon } from '../../../src/env-node/load-addon.js'
import { readEndpoints } from '../../../src/runtime/endpoints-file.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { runSuite } from '../../integration/api/suite.ts'

const ROOT = join(import.meta.dirname, '../../..')
const CLI = join(ROOT, 'dist/cli/main.js')
const KILLS = 5

// A project in a home directory, whose name need not be ASCII.
const project = mkdtempSync(join(tmpdir(), 'holdfast é中-'))
process.chdir(project)
after(() => {
  process.chdir(ROOT)
  try {
    rmSync(project, { recursive: true, maxRetries: 3 })
  } catch (cause) {
    // On Windows, a leaked handle can keep a deleted file in its directory.
    throw new Error(`not removed: ${readdirSync(project, { recursive: true }).join(', ')}`, { cause })
  }
})

async function node(...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, args)).stdout
}

const holdfast = (...args: readonly string[]): Promise<string> => node(CLI, ...args)

async function openDuring(t: TestContext, options: OpenOptions): Promise<Database> {
  const db = await open(options)
  t.after(() => db.close())
  return db
}

/** Resolves after some rounds of writer.ts, with a function that kills it and returns its last acknowledged round. */
async function startWriter(t: TestContext, options: OpenOptions): Promise<() => Promise<number>> {
  const args = ['--no-warnings', join(import.meta.dirname, 'writer.ts'), JSON.stringify(options)]
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  t.after(() => child.kill('SIGKILL'))
  const closed = once(child, 'close')
  const rounds: string[] = []
  await new Promise((started, fail) => {
    createInterface(child.stdout).on('line', (line) => rounds.push(line) === 20 && started(null))
    child.on('exit', () => fail(new Error('the writer exited')))
  })
  return async () => {
    child.kill('SIGKILL')
    assert.deepEqual(await closed, [null, 'SIGKILL'])
    return Number(rounds.at(-1))
  }
}

async function checkRounds(db: Database, acknowledged: number): Promise<void> {
  const rounds = Number(await db.keys.get('rounds'))
  assert(rounds >= acknowledged, `${rounds} of ${acknowledged} rounds`)
  for (let id = 0; id < rounds; id++)
    assert.deepEqual(await db.tables.get('rows').get([id]), [{ id, body: String(id).padEnd(100_000, '.') }])
}

test('the API suite', (t) => runSuite(t, () => open({ dataDir: 'api' })))

test(`${KILLS} kills lose no acknowledged write, and the directory has one owner`, async (t) => {
  const options = { dataDir: 'kills' }
  for (let kills = 0; kills < KILLS; kills++) {
    const kill = await startWriter(t, options)
    if (kills === 0) await assert.rejects(open(options), { code: 'dataDirectoryInUse' })
    const acknowledged = await kill()
    const db = await openDuring(t, options)
    await checkRounds(db, acknowledged)
    assert.notDeepEqual(readdirSync('kills/indexes'), [], 'the long values are in files')
    await db.close()
  }
})

test('a shared directory survives the kill of its owner, and serves the CLI and a backup', async (t) => {
  const options = { dataDir: 'shared', shared: true }
  const kill = await startWriter(t, options)
  const db = await openDuring(t, options)
  const acknowledged = await kill()
  await checkRounds(db, acknowledged)
  assert.match(await holdfast('keys', 'scan', '--data-dir=shared'), /rounds/)
  assert.match(await holdfast('tables', 'list', '--data-dir=shared'), /rows/)
  await db.backup({ to: resolve('backups') })
  await holdfast('backup', 'restore', '--from', resolve('backups'), '--data-dir=restored')
  await checkRounds(await openDuring(t, { dataDir: 'restored' }), acknowledged)
})

test('a killed server keeps the write of a remote client', async (t) => {
  const ports = ['redis', 'milvus', 'http', 'peer'].map((name) => `--${name}-port=0`)
  const server = spawn(
    process.execPath,
    [CLI, 'start', '--data-dir=server', '--log-level=warning', ...ports],
    {
      stdio: ['ignore', 'ignore', 'inherit'],
    },
  )
  t.after(() => server.kill('SIGKILL'))
  const closed = once(server, 'close')
  await waitFor('the server', () => server.exitCode !== null || existsSync('server/endpoints.json'))
  const { redis } = (await readEndpoints('server')) ?? assert.fail('the server exited')
  const remote = await connect(`holdfast://${redis.host}:${redis.port}`)
  t.after(() => remote.close())
  await remote.keys.set('key', 'value')
  await remote.close()
  server.kill('SIGKILL')
  await closed
  assert.equal(await (await openDuring(t, { dataDir: 'server' })).keys.get('key'), 'value')
})

test('a node acknowledges no write after another has replaced its owner record', async () => {
  const db = await open({ dataDir: 'fenced', onLog: () => {} })
  writeFileSync('fenced/.lock-owner', '0'.repeat(16), { flag: 'r+' })
  await assert.rejects(db.keys.set('late', '1'), { code: 'dataDirectoryLost' })
  await db.close()
})

test('an I/O error inside RocksDB is reported with its cause', async () => {
  mkdirSync('unopenable/LOCK', { recursive: true })
  const RocksDB = loadAddon('rocksdb-native') as typeof RocksDatabase
  await assert.rejects(new RocksDB('unopenable', {}).ready(), /Is a directory|denied/)
})

test('a vector index is built, reopened and removed', async (t) => {
  const options = { dataDir: 'vectors' }
  const vectorOf = (id: number): Float32Array =>
    Float32Array.from({ length: 512 }, (_, at) => Math.sin(id * (at + 1)))
  const hasIndex = (): boolean =>
    existsSync('vectors/indexes') && readdirSync('vectors/indexes').some((name) => /\d.*\.index$/.test(name))
  const first = await openDuring(t, options)
  const points = await first.tables.create('points', { dimension: 512 })
  await points.insert(Array.from({ length: 2_000 }, (_, at) => ({ id: at + 1, vector: vectorOf(at + 1) })))
  await waitFor('an index file', hasIndex)
  await first.close()
  assert(hasIndex(), 'closing the database removed the index')
  const { tables } = await openDuring(t, options)
  assert.equal((await tables.get('points').search(vectorOf(7), { limit: 1 }))[0]?.row.id, 7)
  assert(hasIndex())
  await tables.drop('points')
  await waitFor('the removal of the index file', () => !hasIndex())
})

test('a process exits with an open temporary database, and the next one leaves no directory', async () => {
  mkdirSync('temporary')
  const program = `process.env.TMPDIR = process.env.TEMP = ${JSON.stringify(resolve('temporary'))}
const db = await (await import(${JSON.stringify(import.meta.resolve('holdfast'))})).open({ dataDir: ':memory:' })
await db.keys.set('key', 'value')`
  for (const end of ['process.exit()', 'await db.close()']) {
    writeFileSync('program.mjs', `${program}\n${end}`)
    await node('program.mjs')
  }
  assert.deepEqual(readdirSync('temporary'), [])
})

test('a library from native/ is loaded only where the host needs it', async (t) => {
  await openDuring(t, { dataDir: ':memory:' })
  const { sharedObjects } = process.report.getReport() as { sharedObjects: string[] }
  const loaded = sharedObjects.flatMap(
    (path) => /\/native\/(?!allocator|search)([^/]+\.node)$/.exec(path)?.[1] ?? [],
  )
  assert.equal(loaded.join(), process.env['EXPECTED_LIBRARY'] ?? '')
})
