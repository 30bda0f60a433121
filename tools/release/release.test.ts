/** The release's checks, on scratch files and stand-in programs. The release workflow runs the real build. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { HOLDFAST_VERSION } from '../../src/base/version.ts'
import { PROJECT_ROOT } from '../source-files.ts'
import { findImageBuilder, tarballChecks, writeChecksums } from './artifacts.ts'
import { output } from './commands.ts'
import { parseQuickStart } from './quick-start.ts'
import { type Check, contentChecks, gitChecks, versionChecks } from './source-checks.ts'

const TAG = `v${HOLDFAST_VERSION}`

const failed = (checks: readonly Check[]): string[] =>
  checks.filter(([, isMet]) => !isMet).map(([text]) => text)

function directoryWith(t: TestContext, files: Readonly<Record<string, string>>): string {
  const root = mkdtempSync(join(tmpdir(), 'holdfast-release-test-'))
  t.after(() => rmSync(root, { recursive: true }))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text, { mode: 0o755 })
  }
  return root
}

test('the package, the chart, the image and the manual name the same release', () => {
  assert.deepEqual(failed(versionChecks(PROJECT_ROOT)), [])
})

test("the manual's table of cluster versions has the row that a release requires", () => {
  const unmet = failed(contentChecks(PROJECT_ROOT))
  assert(!unmet.some((requirement) => requirement.startsWith('cluster-versions.md')), unmet.join('\n'))
})

test('a release needs its own tag on the checked-out commit, and no uncommitted change', (t) => {
  const root = directoryWith(t, {})
  const settings = [
    'user.name=test',
    'user.email=test@example.com',
    'commit.gpgsign=false',
    'tag.gpgsign=false',
  ]
  const git = (...args: string[]) => output(root, 'git', ...settings.flatMap((one) => ['-c', one]), ...args)
  const notCheckedOut = `the tag ${TAG} exists and is checked out`
  git('init', '--quiet', '--initial-branch=main')
  git('commit', '--allow-empty', '--message=First')
  assert.deepEqual(failed(gitChecks(root, undefined)), [])
  assert.deepEqual(failed(gitChecks(root, TAG)), [notCheckedOut])
  for (const tag of [TAG, 'v0.0.1']) git('tag', tag)
  assert.deepEqual(failed(gitChecks(root, TAG)), [])
  assert.deepEqual(failed(gitChecks(root, 'v0.0.1')), [`the tag is ${TAG}`])
  git('commit', '--allow-empty', '--message=Second')
  writeFileSync(join(root, 'new.txt'), '')
  assert.deepEqual(failed(gitChecks(root, TAG)), ['every change is committed', notCheckedOut])
})

test('the first section of the changelog must be the dated release', (t) => {
  const dated = `## ${HOLDFAST_VERSION} (2030-01-01)\n`
  const isAccepted = (sections: string): boolean => {
    const files = { 'CHANGELOG.md': `# Changelog\n\n${sections}`, 'docs/operations/cluster-versions.md': '' }
    return !failed(contentChecks(directoryWith(t, files))).some((text) => text.startsWith('CHANGELOG.md'))
  }
  assert(isAccepted(`${dated}\n## 0.0.1 (2020-01-01)\n`))
  for (const sections of [`## Unreleased\n\n${dated}`, `## ${HOLDFAST_VERSION}\n`, '## 0.0.1 (2020-01-01)\n'])
    assert(!isAccepted(sections), sections)
})

test('a tarball must have every entry point and no tests', (t) => {
  const shipped = ['LICENSE', 'NOTICE', 'README.md', 'SECURITY.md', 'dist/a.js', 'dist/a.test.js']
  const root = directoryWith(t, {
    'package.json': '{ "bin": "dist/a.js", "exports": "./dist/b.js" }',
    ...Object.fromEntries(shipped.map((path) => [`package/${path}`, ''])),
  })
  output(root, 'tar', '-czf', 'package.tgz', 'package')
  assert.deepEqual(failed(tarballChecks(root, 'package.tgz')), [
    'the tarball has dist/b.js',
    'the tarball has no tests',
  ])
})

test('an image builder must be installed and working', (t) => {
  const path = process.env['PATH']
  t.after(() => void Object.assign(process.env, { PATH: path }))
  const findAmong = (programs: Readonly<Record<string, string>>): string => {
    process.env['PATH'] = directoryWith(t, programs)
    return findImageBuilder(PROJECT_ROOT)
  }
  const [working, withoutEngine] = ['#!/bin/sh\n', '#!/bin/sh\n[ "$1" = --version ]\n']
  assert.equal(findAmong({ buildah: working, docker: withoutEngine }), 'buildah')
  assert.equal(findAmong({ docker: working }), 'docker')
  assert.throws(() => findAmong({ docker: withoutEngine }), /pass --without-image/)
  assert.throws(() => findAmong({}), /pass --without-image/)
})

test("the quick start's commands are found, and a page without them fails the release", () => {
  const page = readFileSync(join(PROJECT_ROOT, 'docs/guide/quick-start.md'), 'utf8')
  assert.equal(parseQuickStart(page).steps.length, page.match(/^node /gm)?.length)
  assert.throws(() => parseQuickStart(page.replaceAll('hello.mjs', 'other.mjs')), /lacks its program/)
})

test('SHA256SUMS has the format of sha256sum', async (t) => {
  const root = directoryWith(t, { 'a.tgz': 'abc' })
  await writeChecksums(root)
  assert.equal(
    readFileSync(join(root, 'SHA256SUMS'), 'utf8'),
    'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad  a.tgz\n',
  )
})
