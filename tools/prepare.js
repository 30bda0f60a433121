/**
 * The `prepare` script: builds dist/ and fills the compile cache. npm runs it after `npm ci`, before `npm pack`, and
 * when a project installs Holdfast from a git URL or a path. A failed build fails the installation.
 *
 * Plain JavaScript, because the pinned Node.js may not be installed yet. It must also work on Windows, for `connect()`.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))

const isInstalled = (name) => existsSync(join(ROOT, 'node_modules', name))

function run(command, args, shell = false) {
  // Standard output is reserved for the file name that `npm pack` prints.
  const { status, error } = spawnSync(command, args, { cwd: ROOT, shell, stdio: ['ignore', 2, 2] })
  if (error !== undefined) throw error
  if (status !== 0) process.exit(1)
}

/** The flags override settings that the outer npm command passes down in the environment. On Windows, only a shell can start npm. */
const npm = (words) =>
  run(`npm ${words} --prefix=. --global=false --location=project --dry-run=false`, [], true)

/**
 * Under an old Node.js, npm silently skips the optional dependencies that require a newer one. The nested command runs
 * under the pinned Node.js, and inherits `--omit`.
 */
function installSkippedDependencies() {
  const { optionalDependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  if (isInstalled('node') && !Object.keys(optionalDependencies).every(isInstalled))
    npm('install --no-save --ignore-scripts')
}

// To build a git dependency, npm runs a nested `npm install` (marked by this variable) that inherits `--global`.
// It links the temporary clone into the global directory, and the installation then breaks with ENOENT errors.
if (process.env._PACOTE_NO_PREPARE_ !== undefined && process.env.npm_config_global === 'true') {
  console.error(
    'npm cannot install Holdfast globally from a git URL; run `npm pack --allow-git=all URL` and install the tarball.',
  )
  process.exit(1)
}

const isPacking = process.env.npm_command === 'pack' || ROOT.includes(join('_cacache', 'tmp', 'git-clone'))
if (!isInstalled('commander') || (isPacking && !isInstalled('typescript'))) {
  // npm installs no dependencies in a checkout that it links or packs. `npm ci` runs this script again.
  npm('ci --include=dev --include=optional')
} else {
  if (!isPacking) installSkippedDependencies()
  // After `npm ci --omit=dev` there is no compiler, and `npm start` runs the sources.
  if (isInstalled('typescript')) run(process.execPath, ['tools/build.js'])
  if (!isPacking && process.features.typescript) run(process.execPath, ['tools/fill-compile-cache.ts'])
}
