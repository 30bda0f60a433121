/**
 * Installs Holdfast as docs/guide/install.md describes and uses it on each supported Node.js version.
 * Needs Linux and an npm registry. The git URL installs HEAD, without uncommitted changes.
 */
import assert from 'node:assert/strict'
import {
  copyFileSync,
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import {
  checkCollections,
  writeBaseCollections,
  writeTailCollections,
} from '../../compatibility/fixtures/collections.ts'
import { checkKeys, writeBaseKeys, writeTailKeys } from '../../compatibility/fixtures/keys.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { checkDashboard } from '../dashboard/check-dashboard.ts'
import { readManualProgram } from '../library-manual.ts'
import { milvusAddress, succeeded } from '../milvus-client.ts'
import { createProject, holdfast, run, type Shell, withServer } from './consumer-project.ts'

const ROOT = join(import.meta.dirname, '../../..')
const MANIFEST = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
  readonly version: string
  readonly devDependencies: Readonly<Record<string, string>>
}

const OLDEST = '22.15.0'
const PINNED = process.versions.node
const SUPPORTED = [OLDEST, '24.24.0', PINNED]
const UNSUPPORTED = '20.19.0'
const NODE_PACKAGE = `node-linux-${process.arch}`

const scratch = mkdtempSync(join(tmpdir(), 'holdfast-package-'))
const tarball = join(scratch, `holdfast-${MANIFEST.version}.tgz`)

function shellIn(project: string, version: string): Shell {
  const installed = join(scratch, version, 'node_modules', NODE_PACKAGE, 'bin')
  return { cwd: join(scratch, project), nodeBin: version === PINNED ? dirname(process.execPath) : installed }
}

/** Type-checks library-consumer.mts, the manual's examples and the package's declarations: `skipLibCheck` is off. */
async function installAndCompile(project: string, source: string): Promise<void> {
  const shell = shellIn(project, OLDEST)
  const tools = ['typescript', '@types/node'].map((name) => `${name}@${MANIFEST.devDependencies[name]}`)
  await createProject(shell, source, ...tools)
  copyFileSync(join(import.meta.dirname, 'library-consumer.mts'), join(shell.cwd, 'main.ts'))
  const flags = '--strict --module nodenext --target es2022 --types node --skipLibCheck false'.split(' ')
  const quickStart = /^```js\n(.*?)^```$/ms.exec(
    readFileSync(join(ROOT, 'docs/guide/quick-start.md'), 'utf8'),
  )
  writeFileSync(
    join(shell.cwd, 'hello.mjs'),
    quickStart?.[1] ?? assert.fail('the quick start has no program'),
  )
  writeFileSync(join(shell.cwd, 'manual.ts'), readManualProgram())
  await run(shell, 'node_modules/.bin/tsc', ...flags, 'main.ts', 'manual.ts')
}

before(async () => {
  const versions = [...SUPPORTED, UNSUPPORTED].filter((version) => version !== PINNED)
  await Promise.all([
    ...versions.map((version) => createProject(shellIn(version, PINNED), `${NODE_PACKAGE}@${version}`)),
    run({ ...shellIn('', PINNED), cwd: ROOT }, 'npm', 'pack', '--pack-destination', scratch),
  ])
  await Promise.all([
    installAndCompile('tarball', tarball),
    installAndCompile('git', `git+${pathToFileURL(ROOT).href}`),
  ])
})

after(() => rmSync(scratch, { recursive: true, force: true }))

describe('the installed package', { concurrency: 2 }, () => {
  for (const version of SUPPORTED) {
    it(`from a tarball, Node.js ${version}: keys, vectors, an index build, backup and restore`, async () => {
      const shell = shellIn('tarball', version)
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
        await holdfast(shell, 'backup', 'create', '--data-dir', data, '--to', store.href)
        await checkCollections(milvus)
      })
      await holdfast(shell, 'backup', 'restore', '--from', store.href, '--data-dir', `${data}-restored`)
      await withServer(shell, `${data}-restored`, async (redis, milvus) => {
        await checkKeys(redis)
        await checkCollections(milvus)
      })
    })

    it(`from a git URL, Node.js ${version}: the dashboard, SET, GET, insert, search and REST`, async () => {
      const shell = shellIn('git', version)
      await withServer(shell, join(shell.cwd, `data-${version}`), async (redis, milvus) => {
        await checkDashboard(join(shell.cwd, `data-${version}`))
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
        const address = await milvusAddress(join(shell.cwd, `data-${version}`))
        const response = await fetch(`http://${address}/v2/vectordb/entities/upsert`, {
          method: 'POST',
          body: '{"collectionName":"points","data":[{"id":9007199254740993,"vector":[1,0]}]}',
        })
        assert.match(await response.text(), /"upsertIds":\[9007199254740993\]/)
      })
    })
  }

  for (const project of ['tarball', 'git']) {
    it(`the quick start (${project})`, async () => {
      for (const stdout of ['tomato 2\n', 'tomato 4\n'])
        assert.deepEqual(
          { ...(await run(shellIn(project, OLDEST), 'node', 'hello.mjs')) },
          { stdout, stderr: '' },
        )
    })
    for (const version of SUPPORTED) {
      it(`as a library (${project}), Node.js ${version}`, async () => {
        const { stdout, stderr } = await run(
          shellIn(project, version),
          'node',
          'main.js',
          `library-${version}`,
        )
        assert.deepEqual([stdout, stderr], ['hello\n', ''])
      })
    }
  }

  it('the API suite compiles, and passes against open(), one server and three nodes', async (t) => {
    const shell = shellIn('tarball', OLDEST)
    cpSync(join(import.meta.dirname, '../api'), join(shell.cwd, 'api'), { recursive: true })
    const flags =
      '--strict --module nodenext --target es2024 --lib esnext --types node --rewriteRelativeImportExtensions'
    await run(
      shell,
      'node_modules/.bin/tsc',
      ...flags.split(' '),
      ...globSync('api/*.ts', { cwd: shell.cwd }),
    )
    await run(shell, 'node', 'api/main.js')
    const program = join(shell.cwd, 'node_modules/holdfast/dist/cli/main.js')
    for (const nodes of [1, 3]) {
      const store = mkdtempSync(join(scratch, 'snapshots-'))
      const cluster = await startCluster({ nodes, program, flags: [`--snapshot-store=${store}`] })
      t.after(() => cluster.destroy())
      const hosts = cluster.nodes.map(({ redis }) => `${redis.host}:${redis.port}`)
      await run(shell, 'node', 'api/main.js', `holdfast://${hosts.join()}`)
      assert.equal((await run(shell, 'node', 'hello.mjs', `holdfast://${hosts.join()}`)).stdout, 'tomato 2\n')
      await cluster.stopAll()
    }
  })

  it(`as a library, open() rejects on Node.js ${UNSUPPORTED}`, async () => {
    const program = run(shellIn('tarball', UNSUPPORTED), 'node', 'main.js', 'unsupported')
    await assert.rejects(program, { stderr: /HoldfastError: Holdfast needs Node.js 22/ })
  })

  it(`the CLI rejects Node.js ${UNSUPPORTED} with a one-sentence error`, async () => {
    await assert.rejects(holdfast(shellIn('tarball', UNSUPPORTED), 'start'), {
      code: 1,
      stdout: '',
      stderr: `Holdfast needs Node.js 22 (22.15 or later), 24 or newer, but this is Node.js ${UNSUPPORTED}.\n`,
    })
  })

  it('contains the notices and the systemd unit, and no tests', () => {
    for (const project of ['tarball', 'git']) {
      const cwd = join(scratch, project, 'node_modules/holdfast')
      const expected = ['LICENSE', 'NOTICE', 'deploy/systemd/holdfast.service']
      assert.deepEqual(globSync([...expected, 'dist/**/*.test.*'], { cwd }).toSorted(), expected)
    }
  })
})
