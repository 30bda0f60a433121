/** A project outside the checkout that uses Holdfast through npm and npx, under a chosen Node.js version. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { globSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { type ClientWork, withClients } from '../../compatibility/fixtures/clients.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { ANY_PORTS, hasEndpoints } from '../holdfast-process.ts'

const COMMAND_TIMEOUT_MS = 600_000

export const ROOT: string = join(import.meta.dirname, '../../..')
/** The packages that setup.sh installs. */
export const HOSTS: string = join(ROOT, '.programs/hosts/node_modules')

/** Turns off the telemetry, crash reports and update checks of Next.js, Bun and Deno. */
const NO_TELEMETRY = {
  NEXT_TELEMETRY_DISABLED: '1',
  NEXT_IGNORE_INCORRECT_LOCKFILE: '1',
  DO_NOT_TRACK: '1',
  BUN_ENABLE_CRASH_REPORTING: '0',
  DENO_NO_UPDATE_CHECK: '1',
}

export type Shell = {
  readonly cwd: string
  /** The directory of the `node` executable. */
  readonly nodeBin: string
  readonly variables?: Readonly<Record<string, string>>
}

/** Rejects, with the output, unless the command exits with 0. Nothing from the checkout is on the PATH. */
export function run({ cwd, nodeBin, variables }: Shell, command: string, ...args: readonly string[]) {
  const system = (process.env['PATH'] ?? '')
    .split(delimiter)
    .filter((entry) => !entry.includes('node_modules'))
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(HOLDFAST|NODE_(TEST|COMPILE))_/.test(name),
  )
  const env = {
    ...Object.fromEntries(inherited),
    PATH: [nodeBin, ...system].join(delimiter),
    npm_config_audit: 'false',
    npm_config_loglevel: 'error',
    npm_config_prefer_offline: 'true',
    npm_config_update_notifier: 'false',
    NO_COLOR: '1',
    ...NO_TELEMETRY,
    ...variables,
  }
  return promisify(execFile)(command, args, { cwd, env, timeout: COMMAND_TIMEOUT_MS })
}

/** `--no` keeps npx from fetching an unrelated package of the same name if the installation is broken. */
export function holdfast(shell: Shell, ...args: readonly string[]) {
  return run(shell, 'npx', '--no', '--', 'holdfast', ...args)
}

/** Compiles the files that match the glob pattern, with the project's own TypeScript. */
export function compile(shell: Shell, pattern: string) {
  const flags =
    '--strict --module nodenext --target es2024 --lib esnext --types node --rewriteRelativeImportExtensions'
  return run(shell, 'node_modules/.bin/tsc', ...flags.split(' '), ...globSync(pattern, { cwd: shell.cwd }))
}

export async function writeSource({ cwd }: Shell, file: string, text: string): Promise<void> {
  await mkdir(dirname(join(cwd, file)), { recursive: true })
  await writeFile(join(cwd, file), text)
}

/** Returns the block of a page in docs/guide whose first line names the file. */
export async function readRecipe(file: string, page = 'hosts.md'): Promise<string> {
  const blocks = (await readFile(join(ROOT, 'docs/guide', page), 'utf8')).split(/^```.*\n/m)
  return blocks.find((block) => block.startsWith(`// ${file}\n`)) ?? assert.fail(`the guide has no ${file}`)
}

export async function createProject(shell: Shell, ...packages: readonly string[]): Promise<void> {
  await writeSource(shell, 'package.json', '{ "private": true, "type": "module" }\n')
  await run(shell, 'npm', 'install', ...packages)
}

/** Runs `npx holdfast start` around the work. The node must stop cleanly and print nothing but JSON log lines. */
export async function withServer(shell: Shell, data: string, work: ClientWork): Promise<void> {
  const server = holdfast(shell, 'start', '--data-dir', data, '--stop-with-stdin', ...ANY_PORTS)
  try {
    const started = waitFor('the node to start', () => hasEndpoints(data) || server.child.exitCode !== null)
    await Promise.race([server, started])
    await withClients(data, work)
  } finally {
    server.child.stdin?.end()
    await server
  }
  const lines = (await server).stderr.split('\n')
  assert.deepEqual(
    lines.filter((line) => line !== '' && !line.startsWith('{')),
    [],
  )
}
