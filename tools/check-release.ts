/** Checks that the checkout can be released: its versions, changelog, fixtures and packed tarball. Exits with 1 if not. */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join, normalize } from 'node:path'
import { CLUSTER_VERSION_MAX } from '../src/base/format-versions.ts'
import { HOLDFAST_VERSION } from '../src/base/version.ts'
import { PROJECT_ROOT } from './source-files.ts'

type Check = readonly [requirement: string, isMet: boolean]

const read = (path: string): string => readFileSync(join(PROJECT_ROOT, path), 'utf8')
const run = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { cwd: PROJECT_ROOT, encoding: 'utf8', maxBuffer: 2 ** 26 })

/** Each pattern must match in its file, and every match must be the version. */
const VERSION_PATTERNS = {
  'package.json': /"version": "(.+)"/g,
  'package-lock.json': /"name": "holdfast",\s+"version": "(.+)"/g,
  'deploy/helm/holdfast/Chart.yaml': /^(?:version|appVersion): "?([^"\n]+)/gm,
  'deploy/docker/Dockerfile': /holdfast:(\d\S+)/g,
  'docs/guide/install.md': /holdfast-(\S+)\.tgz/g,
  'docs/operations/kubernetes.md': /holdfast:(\d+\.\S+)/g,
  // The first section, which must have a date.
  'CHANGELOG.md': /(?<!\n## .*)\n## (\S+) \(\d{4}-\d\d-\d\d\)\n/gs,
}

function isAtRelease(path: string, pattern: RegExp): boolean {
  const versions = [...read(path).matchAll(pattern)].map(([, version]) => version)
  return versions.length > 0 && versions.every((version) => version === HOLDFAST_VERSION)
}

function sourceChecks(): Check[] {
  const fixture = `test/compatibility/fixtures/state-${CLUSTER_VERSION_MAX}`
  const upgradeRow = `| ${HOLDFAST_VERSION.replace(/\.\d+$/, '')} | 1–${CLUSTER_VERSION_MAX} |`
  return [
    ['every change is committed', run('git', 'status', '--porcelain') === ''],
    ...Object.entries(VERSION_PATTERNS).map(
      ([path, pattern]): Check => [`${path} is at release ${HOLDFAST_VERSION}`, isAtRelease(path, pattern)],
    ),
    [`cluster-versions.md has the row ${upgradeRow}`, read('docs/operations/cluster-versions.md').includes(upgradeRow)],
    [
      `${fixture} has a data directory and a backup`,
      ['data', 'backup'].every((name) => existsSync(join(PROJECT_ROOT, fixture, `${name}.tar.gz`))),
    ],
  ]
}

function tarballChecks(): Check[] {
  const output = run('npm', 'pack', '--dry-run', '--json', '--loglevel=error')
  const [{ files }] = JSON.parse(output) as [{ files: { path: string }[] }]
  const paths = files.map(({ path }) => path)
  const entryPoints = read('package.json').match(/(?<=")(\.\/)?dist\/[^" ]+(?=")/g) ?? []
  const required = new Set([...entryPoints.map(normalize), 'LICENSE', 'NOTICE', 'README.md', 'SECURITY.md'])
  return [
    ...[...required].map((path): Check => [`the tarball has ${path}`, paths.includes(path)]),
    ['the tarball has no tests', !paths.some((path) => path.includes('.test.'))],
  ]
}

for (const checks of [sourceChecks, tarballChecks])
  for (const [requirement, isMet] of checks()) {
    console.log(`${isMet ? 'ok    ' : 'FAILED'}  ${requirement}`)
    if (!isMet) process.exitCode = 1
  }
