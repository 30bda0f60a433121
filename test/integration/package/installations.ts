/** The projects that the package tests use. Each is installed once, when a test first needs it. */
import assert from 'node:assert/strict'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { readManualProgram } from '../library-manual.ts'
import { createProject, HOSTS, ROOT, run, type Shell } from './consumer-project.ts'

export const MANIFEST = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
  readonly version: string
  readonly optionalDependencies: Readonly<Record<string, string>>
  readonly devDependencies: Readonly<Record<string, string>>
}

export const OLDEST = '26.0.0'
export const PINNED: string = process.versions.node
export const scratch: string = mkdtempSync(join(tmpdir(), 'holdfast-package-'))

const CHECKOUT: Shell = { cwd: ROOT, nodeBin: dirname(process.execPath) }

let hosts: Promise<unknown> | undefined
let fromTarball: Promise<void> | undefined
let repositoryUrl: Promise<string> | undefined
let fromGit: Promise<Shell> | undefined

/** The project with a default installation from the tarball, under a Node.js version. */
export async function installed(version: string): Promise<Shell> {
  fromTarball ??= installTarball()
  await fromTarball
  return shellIn('tarball', version)
}

/** The project with an installation from a git URL, without optional dependencies. */
export function clientOnly(): Promise<Shell> {
  fromGit ??= installFromGit()
  return fromGit
}

export function shellIn(project: string, version: string): Shell {
  return {
    cwd: join(scratch, project),
    nodeBin: version === PINNED ? CHECKOUT.nodeBin : join(HOSTS, `node-${version}/bin`),
  }
}

function installHosts(): Promise<unknown> {
  hosts ??= run(CHECKOUT, 'bash', join(import.meta.dirname, 'setup.sh'))
  return hosts
}

/** Only Node.js is on the PATH, so a build script that needs a POSIX utility fails, as it would on Windows. */
export async function pack(): Promise<string> {
  if (process.env['TARBALL'] !== undefined) return resolve(process.env['TARBALL'])
  const npm = (await run(CHECKOUT, 'sh', '-c', 'command -v npm')).stdout.trim()
  const variables = { PATH: join(scratch, 'bin'), npm_config_script_shell: '/bin/sh' }
  mkdirSync(variables.PATH)
  symlinkSync(process.execPath, join(variables.PATH, 'node'))
  await run({ ...CHECKOUT, variables }, npm, 'pack', '--pack-destination', scratch)
  return join(scratch, `holdfast-${MANIFEST.version}.tgz`)
}

/** A project in which npm 12 has run the README's install command. By default, that npm refuses git URLs and install scripts. */
export async function installWithNpm12(): Promise<Shell> {
  const [installArguments] = await Promise.all([readmeInstallArguments(), installHosts()])
  const shell = { cwd: join(scratch, 'npm-12'), nodeBin: join(scratch, 'npm-12-bin') }
  mkdirSync(shell.nodeBin)
  symlinkSync(process.execPath, join(shell.nodeBin, 'node'))
  symlinkSync(join(HOSTS, 'npm-12/bin/npm-cli.js'), join(shell.nodeBin, 'npm'))
  await createProject(shell, ...installArguments)
  writeQuickStart(shell)
  return shell
}

async function installFromGit(): Promise<Shell> {
  const [installArguments] = await Promise.all([readmeInstallArguments(), installHosts()])
  const shell = shellIn('git', OLDEST)
  await createProject(shell, '--omit=optional', ...installArguments)
  return shell
}

/** The arguments of the README's `npm install`, with the git URL of the working tree in place of its example. */
async function readmeInstallArguments(): Promise<readonly string[]> {
  const command = /^npm install ([^#\n]*)/m.exec(readFileSync(join(ROOT, 'README.md'), 'utf8'))
  const words = (command?.[1] ?? assert.fail('the README has no install command')).trim().split(' ')
  repositoryUrl ??= commitWorkingTree()
  const url = await repositoryUrl
  return words.map((word) => (word.startsWith('git+') ? url : word))
}

/** Commits the working tree to a scratch repository, so that the git URL has the same uncommitted changes as the tarball. */
async function commitWorkingTree(): Promise<string> {
  const repository = join(scratch, 'holdfast.git')
  await run(CHECKOUT, 'git', 'clone', '--bare', '--shared', ROOT, repository)
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgsign=false']
  const git = [`--git-dir=${repository}`, '--work-tree=.', ...settings.flatMap((setting) => ['-c', setting])]
  await run(CHECKOUT, 'git', ...git, 'read-tree', 'HEAD')
  await run(CHECKOUT, 'git', ...git, 'symbolic-ref', 'HEAD', 'refs/heads/package-test')
  await run(CHECKOUT, 'git', ...git, 'add', '--all')
  await run(CHECKOUT, 'git', ...git, 'commit', '--quiet', '--message=Working tree')
  return `git+${pathToFileURL(repository).href}`
}

/** Also type-checks library-consumer.mts, the manual's examples and the package's declarations: `skipLibCheck` is off. */
async function installTarball(): Promise<void> {
  const [source] = await Promise.all([pack(), installHosts()])
  const shell = shellIn('tarball', OLDEST)
  const tools = ['typescript', '@types/node'].map((name) => `${name}@${MANIFEST.devDependencies[name]}`)
  await createProject(shell, source, ...tools)
  copyFileSync(join(import.meta.dirname, 'library-consumer.mts'), join(shell.cwd, 'main.ts'))
  const flags = '--strict --module nodenext --target es2022 --types node --skipLibCheck false'.split(' ')
  writeQuickStart(shell)
  writeFileSync(join(shell.cwd, 'manual.ts'), readManualProgram())
  await run(shell, 'node_modules/.bin/tsc', ...flags, 'main.ts', 'manual.ts')
}

/** Saves the program of the quick start as hello.mjs. */
function writeQuickStart(shell: Shell): void {
  const quickStart = /^```js\n(.*?)^```$/ms.exec(
    readFileSync(join(ROOT, 'docs/guide/quick-start.md'), 'utf8'),
  )
  writeFileSync(
    join(shell.cwd, 'hello.mjs'),
    quickStart?.[1] ?? assert.fail('the quick start has no program'),
  )
}
