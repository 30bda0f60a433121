import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findNodeProblem, findPlatformProblem, type Host } from './platform-check.js'

function problemOf(linkerError: string, changes: Partial<Host> = {}): string {
  const problem = findPlatformProblem({
    runtime: 'Node.js',
    isBundled: false,
    resolve: () => {},
    nodeVersion: '26.0.0',
    platform: 'linux',
    arch: 'x64',
    glibcVersion: () => '2.34',
    loadEngine: () => {
      throw new Error('Cannot load addon', { cause: new Error(`${linkerError}\nRequire stack:`) })
    },
    ...changes,
  })
  assert(problem !== null)
  assert.doesNotMatch(problem, /\n|\. /, 'one sentence')
  return problem
}

test('the host that runs the tests is supported', () => {
  assert.equal(findPlatformProblem(), null)
})

test('Node.js 26 and later are accepted', () => {
  for (const version of ['26.0.0', '26.10.0', '100.0.0']) assert.equal(findNodeProblem(version), null)
  for (const nodeVersion of ['12.22.9', '22.15.0', '24.24.0', '25.9.0']) {
    assert.match(problemOf('', { nodeVersion }), new RegExp(`26 or later.*this is Node.js ${nodeVersion}`))
  }
})

test('an unsupported operating system or architecture is reported in the message', () => {
  assert.match(problemOf('', { platform: 'win32', arch: 'arm64' }), /WSL 2/)
  assert.match(problemOf('', { arch: 'arm' }), /this is linux on arm/)
})

test('if the addon fails to load, the message reports the missing library', () => {
  assert.match(problemOf('', { arch: 'arm64', glibcVersion: () => undefined }), /needs glibc 2.34.*musl/)
  assert.match(problemOf('', { glibcVersion: () => '2.31' }), /needs glibc 2.34.*has glibc 2.31/)
  assert.match(problemOf("version `GLIBCXX_3.4.30' not found"), /needs libstdc\+\+ with GLIBCXX 3.4.30/)
  assert.match(problemOf('libatomic.so.1: cannot open shared object file'), /libatomic1/)
  assert.match(problemOf('file too short'), /cannot load RocksDB \(file too short\)/)
  assert.match(problemOf('bad slice', { platform: 'darwin', glibcVersion: () => undefined }), /bad slice/)
})

test('a missing addon is named, unless the C library explains its absence', () => {
  const resolve = (name: string): void => {
    if (name === 'usearch') throw Object.assign(new Error(name), { code: 'MODULE_NOT_FOUND' })
  }
  assert.match(problemOf('', { resolve }), /missing: usearch\).*--include=optional/)
  assert.match(problemOf('', { resolve, arch: 'arm64', glibcVersion: () => undefined }), /musl/)
})
