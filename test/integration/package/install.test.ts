/**
 * Installs Holdfast as docs/guide/install.md describes, and uses it on the oldest supported Node.js, on the pinned one and in
 * the hosts of docs/guide/hosts.md. Needs Linux and an npm registry.
 *
 * The tarball is installed with all dependencies, and the git URL without the optional ones. One test shows that both
 * contain the same files, so no other test runs on both.
 */
import assert from 'node:assert/strict'
import { cpSync, existsSync, globSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { searchKernel } from '../../../src/env-node/vector-index/native-kernels.ts'
import type { ClientWork } from '../../compatibility/fixtures/clients.ts'
import {
  checkCollections,
  writeBaseCollections,
  writeTailCollections,
} from '../../compatibility/fixtures/collections.ts'
import { checkKeys, writeBaseKeys, writeTailKeys } from '../../compatibility/fixtures/keys.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { checkDashboard } from '../dashboard/check-dashboard.ts'
import { milvusAddress, succeeded } from '../milvus-client.ts'
import { checkBundles, checkOtherRuntimes, checkWithoutAddons } from './client-hosts.ts'
import { compile, holdfast, run, withServer, writeSource } from './consumer-project.ts'
import {
  clientOnly,
  installed,
  installWithNpm12,
  MANIFEST,
  OLDEST,
  PINNED,
  scratch,
} from './installations.ts'
import { checkNext } from './next-application.ts'
import { checkProcedures } from './procedures.ts'
import { checkJest, checkVitest } from './runner-recipes.ts'
import { checkSelfRestore } from './self-restore.ts'
import { checkTimeouts } from './timeouts.ts'

const SUPPORTED = [OLDEST, PINNED]
const UNSUPPORTED = '24.24.0'
/**
 * Runs the API suite under `open()`, and fails unless many of its reads have bypassed the node's thread. The bundle does not export
 * the channel of those reads, so a load hook appends a call that counts its results.
 */
const EMBEDDED_SUITE = `
import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'

let answered = 0
globalThis.countAnswers = ({ prototype }) => {
  const { takeResults } = prototype
  prototype.takeResults = function () {
    const results = takeResults.call(this)
    answered += results.filter((result) => result !== null).length
    return results
  }
}
registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context)
    const source = String(loaded.source)
    return source.includes('DirectChannel = class') ? { ...loaded, source: source + ';countAnswers(DirectChannel)' } : loaded
  },
})
await import('./api/main.js')
assert(answered >= 100, 'the views answered only ' + answered + ' reads directly')
`

async function checkServices(data: string, ...[redis, milvus]: Parameters<ClientWork>): Promise<void> {
  await checkDashboard(data)
  await redis.set('greeting', 'hello')
  assert.equal(await redis.get('greeting'), 'hello')
  const points = { collection_name: 'points' }
  await succeeded(milvus.createCollection({ ...points, dimension: 2, consistency_level: 'Strong' }))
  await succeeded(milvus.insert({ ...points, data: [1, 2, 3].map((id) => ({ id, vector: [1, id] })) }))
  const { results } = await succeeded(milvus.search({ ...points, data: [1, 2], limit: 2 }))
  assert.deepEqual(
    results.map(({ id }) => id),
    ['2', '3'],
  )
  const address = await milvusAddress(data)
  const response = await fetch(`http://${address}/v2/vectordb/entities/upsert`, {
    method: 'POST',
    body: '{"collectionName":"points","data":[{"id":9007199254740993,"vector":[1,0]}]}',
  })
  assert.match(await response.text(), /"upsertIds":\[9007199254740993\]/)
}

after(() => rmSync(scratch, { recursive: true, force: true }))

// The longest tests come first.
describe('the installed package', { concurrency: 3 }, () => {
  it('has the same files from a git URL and a tarball: the notices, the systemd unit and no tests', async () => {
    const [git, tarball] = await Promise.all([clientOnly(), installed(PINNED)])
    const cwd = join(tarball.cwd, 'node_modules/holdfast')
    await run(git, 'diff', '--recursive', '--brief', '--exclude=node_modules', 'node_modules/holdfast', cwd)
    const expected = ['LICENSE', 'NOTICE', 'deploy/systemd/holdfast.service']
    assert.deepEqual(globSync([...expected, 'dist/**/*.test.*'], { cwd }).toSorted(), expected)
  })

  it("npm 12 runs the README's install command, and the quick start works", async () => {
    const shell = await installWithNpm12()
    assert.match((await run(shell, 'npm', '--version')).stdout, /^12\./)
    assert.equal((await run(shell, 'node', 'hello.mjs', 'basil')).stdout, 'basil\n')
  })

  it('the API suite compiles, and passes against open(), one server and three nodes', async (t) => {
    const shell = await installed(OLDEST)
    cpSync(join(import.meta.dirname, '../api'), join(shell.cwd, 'api'), { recursive: true })
    await compile(shell, 'api/*.ts')
    await writeSource(shell, 'embedded-suite.mjs', EMBEDDED_SUITE)
    await run(shell, 'node', 'embedded-suite.mjs')
    const program = join(shell.cwd, 'node_modules/holdfast/dist/cli/main.js')
    for (const nodes of [1, 3]) {
      const store = mkdtempSync(join(scratch, 'snapshots-'))
      const cluster = await startCluster({ nodes, program, flags: [`--snapshot-store=${store}`] })
      t.after(() => cluster.destroy())
      const hosts = cluster.nodes.map(({ redis }) => `${redis.host}:${redis.port}`)
      await run(shell, 'node', 'api/main.js', `holdfast://${hosts.join()}`)
      assert.equal(
        (await run(shell, 'node', 'hello.mjs', 'basil', `holdfast://${hosts.join()}`)).stdout,
        'basil\n',
      )
      await cluster.stopAll()
    }
  })

  it('Next.js in development, build and standalone output, beside a queue worker', async (t) =>
    checkNext(t, await installed(PINNED)))

  for (const version of SUPPORTED) {
    it(`Node.js ${version}: keys, vectors, an index build, backup, restore, the dashboard and REST`, async () => {
      const shell = await installed(version)
      assert.equal((await run(shell, 'npx', '--call', 'node --version')).stdout, `v${version}\n`)
      const data = join(shell.cwd, `data-${version}`)
      const store = pathToFileURL(`${data}-backups`)
      mkdirSync(store)
      await withServer(shell, data, async (redis, milvus) => {
        await writeBaseKeys(redis)
        await writeTailKeys(redis)
        await writeBaseCollections(milvus)
        await writeTailCollections(milvus)
        await waitFor('an index file', () => globSync('indexes/*.index', { cwd: data }).length > 0)
        const { stdout } = await holdfast(shell, 'status', '--data-dir', data)
        assert(stdout.includes(`search kernel: ${searchKernel()}\n`), stdout)
        await holdfast(shell, 'backup', 'create', '--data-dir', data, '--to', store.href)
        await checkCollections(milvus)
      })
      await holdfast(shell, 'backup', 'restore', '--from', store.href, '--data-dir', `${data}-restored`)
      await withServer(shell, `${data}-restored`, async (redis, milvus) => {
        await checkKeys(redis)
        await checkCollections(milvus)
        await checkServices(`${data}-restored`, redis, milvus)
      })
    })

    it(`as a library, Node.js ${version}; the preloads of NODE_OPTIONS run once`, async () => {
      const shell = await installed(version)
      const preloads = { require: `./preload-${version}.cjs`, import: `./preload-${version}.mjs` }
      for (const [flag, file] of Object.entries(preloads))
        await writeSource(shell, file, `process.getBuiltinModule('node:fs').writeSync(1, '${flag} ')`)
      const variables = {
        NODE_OPTIONS: `--max-old-space-size=2048 -r ${preloads.require} --import=${preloads.import}`,
      }
      const { stdout, stderr } = await run({ ...shell, variables }, 'node', 'main.js', `library-${version}`)
      assert.deepEqual([stdout, stderr], ['require import hello\n', ''])
    })
  }

  it('connect() works in bundles, without the addons, and on Bun and Deno', async (t) => {
    const [client, full] = await Promise.all([clientOnly(), installed(PINNED)])
    await withServer(full, join(scratch, 'for-clients'), async ({ options }) => {
      const url = `holdfast://${options.host}:${options.port}`
      await t.test('without the addons', (subtest) => checkWithoutAddons(subtest, client, url))
      await t.test('in bundles', () => checkBundles(client, url))
      await t.test('on Bun and Deno', () => checkOtherRuntimes(full, url))
    })
  })

  it('open() restores an empty or corrupt directory, and a restore drill passes', async () =>
    checkSelfRestore(await installed(OLDEST)))

  it('the procedures of the guide compile, and run under open() and as a bundle in a server', async () =>
    checkProcedures(await installed(OLDEST)))

  it('timeouts fire after a garbage collection', async () => checkTimeouts(await installed(OLDEST)))

  it('Jest runs its recipe without configuration', async () => checkJest(await installed(OLDEST)))
  it('Vitest runs its recipe without configuration', async () => checkVitest(await installed(PINNED)))

  it('the quick start', async () => {
    for (const [slug, stdout] of Object.entries({ basil: 'basil\n', tomatoes: 'tomatoes, basil\n' }))
      assert.deepEqual(
        { ...(await run(await installed(OLDEST), 'node', 'hello.mjs', slug)) },
        { stdout, stderr: '' },
      )
  })

  it(`as a library, open() rejects on Node.js ${UNSUPPORTED}`, async () => {
    const program = run(await installed(UNSUPPORTED), 'node', 'main.js', 'unsupported')
    await assert.rejects(program, { stderr: /HoldfastError: Holdfast needs Node.js 26/ })
  })

  it(`the CLI rejects Node.js ${UNSUPPORTED} with a one-sentence error`, async () => {
    await assert.rejects(holdfast(await installed(UNSUPPORTED), 'start'), {
      code: 1,
      stdout: '',
      stderr: `Holdfast needs Node.js 26 or later, but this is Node.js ${UNSUPPORTED}.\n`,
    })
  })

  // npm silently skips an optional dependency that requires a newer Node.js.
  it(`a default installation under Node.js ${OLDEST} has every optional dependency`, async () => {
    const { cwd } = await installed(OLDEST)
    for (const name of Object.keys(MANIFEST.optionalDependencies))
      assert(existsSync(join(cwd, 'node_modules', name)), name)
  })
})
