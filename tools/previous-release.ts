/**
 * Installs the previous release from this repository's history into `.releases/`, with its own locked dependencies, for the
 * upgrade tests. `node tools/previous-release.ts` prints the path of its entry point.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from './source-files.ts'

/** Holdfast 0.1.0. */
const COMMIT = 'defc193cd2c9a6df1de1e542d6eab45b8f4b1abd'
const RUNTIME_PATHS = ['src', 'protocols', 'package.json', 'package-lock.json', '.npmrc']
const FETCH_TIMEOUT_MS = 120_000

/** The entry point, to be run with Node. Installs the release on first use. */
export function previousRelease(): string {
  const directory = join(PROJECT_ROOT, '.releases', COMMIT.slice(0, 7))
  if (!existsSync(directory)) install(directory)
  return join(directory, 'src/cli/main.js')
}

function install(directory: string): void {
  requireCommit()
  const staging = `${directory}.partial`
  rmSync(staging, { recursive: true, force: true })
  mkdirSync(staging, { recursive: true })
  const archive = join(staging, 'source.tar')
  execFileSync('git', ['archive', '--output', archive, COMMIT, ...RUNTIME_PATHS], { cwd: PROJECT_ROOT })
  execFileSync('tar', ['-xf', archive], { cwd: staging })
  rmSync(archive)
  // The native dependencies ship prebuilt binaries, so no install script is needed.
  const flags = ['--omit=dev', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund']
  execFileSync('npm', ['ci', ...flags], { cwd: staging })
  renameSync(staging, directory)
}

/** A shallow clone lacks the commit, but its origin may have it. */
function requireCommit(): void {
  const git = (...words: string[]): boolean =>
    spawnSync('git', words, { cwd: PROJECT_ROOT, timeout: FETCH_TIMEOUT_MS }).status === 0
  if (git('cat-file', '-e', `${COMMIT}^{commit}`) || git('fetch', 'origin', COMMIT)) return
  throw new Error(
    `The upgrade tests need commit ${COMMIT}, which this checkout lacks and could not fetch from origin. ` +
      'Run them in a full clone, or run "git fetch --unshallow" first.',
  )
}

if (import.meta.main) {
  try {
    process.stdout.write(`${previousRelease()}\n`)
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`)
    process.exitCode = 1
  }
}
