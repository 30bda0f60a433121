/**
 * Explains in one sentence why Holdfast cannot run on this host (docs/guide/install.md).
 *
 * This file is plain JavaScript in the syntax of Node.js 12, because it must load on the versions that it rejects.
 * Callers run it before they import the rest of the program.
 */
import { loadAddon, packageRequire } from '../env-node/load-addon.js'

const PLATFORMS = ['linux-x64', 'linux-arm64', 'darwin-x64', 'darwin-arm64', 'win32-x64']
/** The optional dependencies that every node needs. */
const ADDONS = ['rocksdb-native', 'fs-native-extensions', 'usearch']

const THIS_HOST = {
  runtime: ['Bun', 'Deno'].find((name) => name.toLowerCase() in process.versions) || 'Node.js',
  isBundled: !String(import.meta.url).includes('/runtime/platform-check.js'),
  nodeVersion: process.versions.node,
  platform: process.platform,
  arch: process.arch,
  resolve: (name) => packageRequire().resolve(name),
  loadEngine: () => loadAddon('rocksdb-native'),
  glibcVersion: () => process.report.getReport().header.glibcVersionRuntime,
}

export function findNodeProblem(version = THIS_HOST.nodeVersion) {
  // Keep in step with `engines` in package.json.
  if (Number.parseInt(version, 10) >= 26) return null
  return `Holdfast needs Node.js 26 or later, but this is Node.js ${version}.`
}

export function findPlatformProblem(host = THIS_HOST) {
  if (host.runtime !== 'Node.js')
    return `Holdfast needs Node.js to open a database; on ${host.runtime}, use connect() with a server.`
  return (
    findNodeProblem(host.nodeVersion) ||
    findSystemProblem(host) ||
    findInstallationProblem(host) ||
    findEngineProblem(host)
  )
}

function findInstallationProblem(host) {
  if (host.isBundled)
    return 'Holdfast cannot open a database from a bundle; mark holdfast as external in your bundler.'
  const missing = ADDONS.filter((name) => !isInstalled(host, name))
  if (missing.length === 0) return null
  // npm also omits an addon that it cannot build, and then reinstalling does not help.
  return (
    (host.platform === 'linux' && findMissingLibrary(host, '')) ||
    `Holdfast needs its optional dependencies to open a database (missing: ${missing.join(', ')}); run npm install --include=optional.`
  )
}

function isInstalled(host, name) {
  try {
    host.resolve(name)
    return true
  } catch (error) {
    if (error.code === 'MODULE_NOT_FOUND') return false
    throw error
  }
}

function findSystemProblem({ platform, arch }) {
  if (PLATFORMS.includes(`${platform}-${arch}`)) return null
  if (platform === 'win32') return `Holdfast does not run on Windows on ${arch}; run it inside WSL 2.`
  return `Holdfast needs Linux or macOS on x64 or arm64, but this is ${platform} on ${arch}.`
}

/**
 * Tries to load the RocksDB addon. Library versions are checked only to explain a failure, so a host on which the addon
 * loads is never rejected.
 */
function findEngineProblem(host) {
  try {
    host.loadEngine()
    return null
  } catch (error) {
    const reason = rootCause(error)
    const missing = host.platform === 'linux' ? findMissingLibrary(host, reason) : null
    return missing || `Holdfast cannot load RocksDB (${reason}); reinstall the package on this host.`
  }
}

function findMissingLibrary(host, reason) {
  const glibc = host.glibcVersion()
  const needsGlibc = 'Holdfast needs glibc 2.34 or later (as in Debian 12 or Ubuntu 22.04)'
  if (glibc === undefined)
    return host.arch === 'x64' ? null : `${needsGlibc} on ${host.arch}, but this system uses musl.`
  const [major, minor] = glibc.split('.').map(Number)
  if (major === 2 && minor < 34) return `${needsGlibc}, but this system has glibc ${glibc}.`
  if (/GLIBCXX|CXXABI|libstdc\+\+/.test(reason)) {
    return 'Holdfast needs libstdc++ with GLIBCXX 3.4.30 (GCC 12 or later), which this system lacks.'
  }
  if (reason.includes('libatomic')) {
    return 'Holdfast needs libatomic.so.1; install the package libatomic1 (Debian, Ubuntu) or libatomic (Fedora).'
  }
  return null
}

function rootCause(error) {
  return error.cause instanceof Error ? rootCause(error.cause) : error.message.split('\n')[0]
}
