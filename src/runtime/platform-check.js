/**
 * Explains in one sentence why Holdfast cannot run on this host (docs/guide/install.md).
 *
 * This file is plain JavaScript in the syntax of Node.js 12, because it must load on the versions that it rejects.
 * Callers run it before they import the rest of the program.
 */
import { createRequire } from 'node:module'

const PLATFORMS = ['linux-x64', 'linux-arm64', 'darwin-x64', 'darwin-arm64']

const THIS_HOST = {
  nodeVersion: process.versions.node,
  platform: process.platform,
  arch: process.arch,
  loadEngine: () => createRequire(import.meta.url)('rocksdb-native'),
  glibcVersion: () => process.report.getReport().header.glibcVersionRuntime,
}

export function findNodeProblem(version = THIS_HOST.nodeVersion) {
  const [major, minor] = version.split('.').map(Number)
  // 22.15 added Zstandard to node:zlib. Keep in step with `engines` in package.json.
  if (major >= 24 || (major === 22 && minor >= 15)) return null
  return `Holdfast needs Node.js 22 (22.15 or later), 24 or newer, but this is Node.js ${version}.`
}

export function findPlatformProblem(host = THIS_HOST) {
  return findNodeProblem(host.nodeVersion) || findSystemProblem(host) || findEngineProblem(host)
}

function findSystemProblem({ platform, arch }) {
  if (PLATFORMS.includes(`${platform}-${arch}`)) return null
  if (platform === 'win32') return 'Holdfast needs Linux or macOS; on Windows, run it inside WSL 2.'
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
    const missing = host.platform === 'linux' ? findMissingLibrary(host.glibcVersion(), reason) : null
    return missing || `Holdfast cannot load RocksDB (${reason}); reinstall the package on this host.`
  }
}

function findMissingLibrary(glibc, reason) {
  const needsGlibc = 'Holdfast needs glibc 2.34 or later (as in Debian 12 or Ubuntu 22.04)'
  if (glibc === undefined) return `${needsGlibc}, but this system uses another C library, such as musl.`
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
