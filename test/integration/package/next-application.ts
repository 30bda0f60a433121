/**
 * Applies the guide's recipe to the default template of `create-next-app`. Runs it in development, with `next start` and from its
 * standalone output, on one data directory.
 */
import assert from 'node:assert/strict'
import { copyFileSync, existsSync, globSync, readdirSync, readFileSync, renameSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { open } from '../../../src/index.ts'
import { freePort } from '../../compatibility/differential/redis-server.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { HOSTS, readRecipe, run, type Shell, writeSource } from './consumer-project.ts'

const NEXT = 'node_modules/next/dist/bin/next'

const RECIPE_FILES = ['db.mjs', 'worker.mjs', 'app/orders/route.ts', 'app/revenue/page.tsx']

/** The responses of Google Fonts for the template, so that the test sends it no request. */
const FONTS = Object.fromEntries(
  ['Geist', 'Geist Mono'].map((family) => [
    `https://fonts.googleapis.com/css2?family=${family.replace(' ', '+')}:wght@100..900&display=swap`,
    `@font-face { font-family: '${family}'; src: local('Arial') }`,
  ]),
)

const FILES = {
  'fonts.cjs': `module.exports = ${JSON.stringify(FONTS)}`,
  // The build renders this page, so it reads the database.
  'app/cached/page.js': `import { db } from '@/db.mjs'
export default async function Page() {
  'use cache'
  return <p>{'revenue ' + (await db.keys.get('revenue'))}</p>
}`,
  // Next.js bundles this copy of the package, because the configuration does not name it.
  'app/remote/route.js': `import { connect } from 'bundled-holdfast'
import { connect as connectOnly } from 'bundled-holdfast/connect'
export async function POST(request) {
  const url = await request.json()
  const counts = []
  for (const db of [await connect(url), await connectOnly(url)]) {
    counts.push(await db.keys.increment('visits'))
    await db.close()
  }
  return Response.json(counts)
}`,
}

async function createApplication(project: Shell): Promise<Shell> {
  const cwd = join(project.cwd, '../shop')
  // A separate configuration directory hides the user's saved preferences.
  const generator = { ...project, variables: { XDG_CONFIG_HOME: `${cwd}-preferences` } }
  const flags = ['--yes', '--use-npm', '--skip-install', '--no-agent-feedback']
  await run(generator, 'node', join(HOSTS, 'create-next-app/dist/index.js'), cwd, ...flags)
  const shell = { ...project, cwd, variables: { NEXT_FONT_GOOGLE_MOCKED_RESPONSES: join(cwd, 'fonts.cjs') } }
  await editConfig(shell, /.*\n$/, await readRecipe('next.config.ts'))
  // No environment variable turns off this update check.
  await addOption(shell, 'experimental: { agentUpgrade: false }')
  for (const file of RECIPE_FILES) await writeSource(shell, file, await readRecipe(file))
  for (const [file, text] of Object.entries(FILES)) await writeSource(shell, file, text)
  await linkPackages(project, shell)
  return shell
}

function editConfig(shell: Shell, pattern: RegExp, replacement: string): Promise<void> {
  const config = readFileSync(join(shell.cwd, 'next.config.ts'), 'utf8')
  assert.match(config, pattern)
  return writeSource(shell, 'next.config.ts', config.replace(pattern, replacement))
}

function addOption(shell: Shell, option: string): Promise<void> {
  return editConfig(shell, /NextConfig = \{/, `$& ${option},`)
}

/** Turbopack follows no symbolic link out of the project, so packages are hard-linked or, across file systems, copied. */
async function linkPackages(project: Shell, shell: Shell): Promise<void> {
  const modules = join(shell.cwd, 'node_modules')
  // Concurrent tests write to the compile cache inside the installed package, so it is left out.
  const files = readdirSync(join(project.cwd, 'node_modules/holdfast')).filter(
    (name) => name !== 'node_modules',
  )
  for (const name of ['holdfast', 'bundled-holdfast']) {
    await run(shell, 'mkdir', '-p', join(modules, name))
    await run(
      { ...shell, cwd: join(project.cwd, 'node_modules/holdfast') },
      'cp',
      '-al',
      ...files,
      join(modules, name),
    )
  }
  for (const cwd of [join(project.cwd, 'node_modules'), HOSTS]) {
    // The template has an older TypeScript than the project.
    const names = globSync(['[!@]*', '@*/*'], { cwd }).filter(
      (name) => !existsSync(join(modules, name)) && (cwd === HOSTS || name !== 'typescript'),
    )
    const mode = statSync(cwd).dev === statSync(modules).dev ? '-al' : '-a'
    await run({ ...shell, cwd }, 'cp', mode, '--parents', ...names, modules)
  }
}

/** Runs a Node.js program during the work. Fails, with the program's output, if it exits first or the work fails. */
async function during(
  shell: Shell,
  args: readonly string[],
  work: (output: () => string) => Promise<void>,
): Promise<void> {
  const program = run(shell, 'node', ...args)
  let output = ''
  for (const stream of [program.child.stdout, program.child.stderr])
    stream?.on('data', (text: string) => (output += text))
  try {
    await Promise.race([work(() => output), program.then(() => assert.fail('the program exited'))])
  } catch (cause) {
    throw new Error(`${args.join(' ')} printed:\n${output}`, { cause })
  } finally {
    program.child.kill()
    await Promise.allSettled([program])
  }
}

/** A GET, or with a body a POST, that must succeed. */
type Request = (path: string, body?: unknown) => Promise<string>

async function serve(
  shell: Shell,
  args: readonly string[],
  work: (request: Request) => Promise<void>,
): Promise<void> {
  const variables = { ...shell.variables, HOSTNAME: '127.0.0.1', PORT: String(await freePort()) }
  await during({ ...shell, variables }, args, async (output) => {
    await waitFor('Next.js to start', () => output().includes('Ready'))
    await work(async (path, body) => {
      const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
      const response = await fetch(`http://127.0.0.1:${variables.PORT}${path}`, {
        ...post,
        headers: { connection: 'close' },
      })
      assert.equal(response.status, 200, path)
      return response.text()
    })
    assert.doesNotMatch(output(), /error|warning|panic/i)
  })
}

function waitForRevenue(request: Request, cents: number): Promise<void> {
  return waitFor(`a revenue of ${cents}`, async () => (await request('/orders')) === `"${cents}"`)
}

/** Tailwind runs only if the template's own configuration applies. It scans the project, which contains the data directory. */
async function checkPages(request: Request, cents: number): Promise<void> {
  const stylesheet = /href="([^"]+\.css)/.exec(await request('/'))?.[1] ?? assert.fail('no stylesheet')
  assert.match(await request(stylesheet), /\.antialiased/)
  assert.match(await request('/revenue'), new RegExp(`Revenue: ${cents} cents`))
}

async function build(shell: Shell): Promise<void> {
  const { stdout, stderr } = await run(shell, 'node', NEXT, 'build')
  assert.doesNotMatch(stdout + stderr, /error|warning/i)
}

export async function checkNext(t: TestContext, project: Shell): Promise<void> {
  const shell = await createApplication(project)
  const withWorker = (work: () => Promise<void>): Promise<void> => during(shell, ['worker.mjs'], work)

  await withWorker(async () => {
    await t.test('development, with a reload of the module that opens the database', () =>
      serve(shell, [NEXT, 'dev', '--hostname=127.0.0.1'], async (request) => {
        await request('/orders', { cents: 100 })
        await waitForRevenue(request, 100)
        await writeSource(
          shell,
          'db.mjs',
          `${await readRecipe('db.mjs')}await orders.add({ cents: (await db.keys.increment('loads')) === 1 ? 20 : 0 })`,
        )
        await waitForRevenue(request, 120)
        await checkPages(request, 120)
      }),
    )
    await writeSource(shell, 'db.mjs', await readRecipe('db.mjs'))
  })
  await t.test('the build and next start each run the node, and pages show current data', async () => {
    await build(shell)
    await serve(shell, [NEXT, 'start', '--hostname=127.0.0.1'], async (request) => {
      await request('/orders', { cents: 1 })
      await withWorker(() => waitForRevenue(request, 121))
      await checkPages(request, 121)
      assert.match(await request('/cached'), /revenue 120/)
    })
  })
  await addOption(shell, "output: 'standalone'")
  await t.test('a standalone build beside the worker', () => withWorker(() => build(shell)))
  await checkStandalone(t, project, shell)
}

async function checkStandalone(t: TestContext, project: Shell, shell: Shell): Promise<void> {
  // Outside the project, the output can resolve only the packages that it contains.
  const standalone = {
    ...shell,
    cwd: `${shell.cwd}-standalone`,
    variables: { DATA_DIR: join(shell.cwd, 'holdfast-data') },
  }
  renameSync(join(shell.cwd, '.next/standalone'), standalone.cwd)
  await t.test('the standalone server runs the node, and a bundled connect()', async () => {
    assert.deepEqual(readdirSync(standalone.cwd).toSorted(), [
      '.next',
      'node_modules',
      'package.json',
      'server.js',
    ])
    await serve(standalone, ['server.js'], async (request) => {
      assert.match(await request('/cached'), /revenue 121/)
      await request('/orders', { cents: 2 })
      await during(shell, ['worker.mjs'], () => waitForRevenue(request, 123))
      await using server = await open({ dataDir: ':memory:', listen: { redis: 0 } })
      assert.equal(await request('/remote', `holdfast://127.0.0.1:${server.endpoints.redis?.port}`), '[1,2]')
    })
  })
  await t.test('the standalone output has the threads, addons and packages that load on demand', async () => {
    copyFileSync(join(project.cwd, 'main.js'), join(standalone.cwd, 'main.js'))
    assert.equal((await run(standalone, 'node', 'main.js', 'data')).stdout, 'hello\n')
    // Only musl systems load some of these libraries.
    const native = 'node_modules/holdfast/native'
    await run(standalone, 'diff', '--recursive', native, join(project.cwd, native))
    const modules = [
      'vector-index/usearch-binding',
      ...['s3', 'azure', 'google'].map((name) => `object-store/${name}-store`),
    ]
    await run(
      standalone,
      'node',
      ...modules.map((name) => `--import=./node_modules/holdfast/dist/env-node/${name}.js`),
      '--eval=0',
    )
  })
}
