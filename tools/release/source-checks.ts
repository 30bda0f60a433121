/** Checks that a checkout can be released: its tag, versions, changelog and fixtures. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN } from '../../src/base/format-versions.ts'
import { HOLDFAST_VERSION } from '../../src/base/version.ts'
import { output, ReleaseError } from './commands.ts'

export type Check = readonly [requirement: string, isMet: boolean]

/** Each pattern must match in its file, and every match must be the version. */
const VERSION_PATTERNS = {
  'package.json': /"version": "(.+)"/g,
  'package-lock.json': /"name": "holdfast",\s+"version": "(.+)"/g,
  'deploy/helm/holdfast/Chart.yaml': /^(?:version|appVersion): "?([^"\n]+)/gm,
  'deploy/docker/Dockerfile': /holdfast:(\d\S+)/g,
  'docs/guide/install.md': /holdfast-(?:chart-|image-)?(\d+\.\d+\.\d+)/g,
  'docs/operations/kubernetes.md': /holdfast(?::|-chart-|-image-)(\d+\.\d+\.\d+)/g,
}
/** Matches a changelog whose first section has a version and a date. */
const DATED_CHANGELOG = /(?<!\n## .*)\n## (\S+) \(\d{4}-\d\d-\d\d\)\n/s

/** Checks the files that name the release against `src/base/version.ts`. */
export function versionChecks(root: string): Check[] {
  return Object.entries(VERSION_PATTERNS).map(([path, pattern]) => {
    const versions = [...read(root, path).matchAll(pattern)].map(([, version]) => version)
    const isMet = versions.length > 0 && versions.every((version) => version === HOLDFAST_VERSION)
    return [`${path} is at release ${HOLDFAST_VERSION}`, isMet]
  })
}

/** Checks what a release adds to the documents and the fixtures. */
export function contentChecks(root: string): Check[] {
  const fixture = `test/compatibility/fixtures/state-${CLUSTER_VERSION_MAX}`
  const row = `| ${HOLDFAST_VERSION.replace(/\.\d+$/, '')} | ${CLUSTER_VERSION_MIN}–${CLUSTER_VERSION_MAX} |`
  return [
    [
      `CHANGELOG.md begins with the section "${HOLDFAST_VERSION} (YYYY-MM-DD)"`,
      DATED_CHANGELOG.exec(read(root, 'CHANGELOG.md'))?.[1] === HOLDFAST_VERSION,
    ],
    [
      `cluster-versions.md has the row ${row}`,
      read(root, 'docs/operations/cluster-versions.md').includes(row),
    ],
    [
      `${fixture} has a data directory and a backup`,
      ['data', 'backup'].every((name) => existsSync(join(root, fixture, `${name}.tar.gz`))),
    ],
  ]
}

/** Checks that the working tree is exactly the tagged commit. Without a tag, checks only that it is committed. */
export function gitChecks(root: string, tag: string | undefined): Check[] {
  const committed: Check = ['every change is committed', output(root, 'git', 'status', '--porcelain') === '']
  if (tag === undefined) return [committed]
  const tagsOfHead = output(root, 'git', 'tag', '--points-at', 'HEAD').split('\n')
  return [
    committed,
    [`the tag is v${HOLDFAST_VERSION}`, tag === `v${HOLDFAST_VERSION}`],
    [`the tag ${tag} exists and is checked out`, tagsOfHead.includes(tag)],
  ]
}

/** Prints every check, and then throws if any has failed. */
export function requireAll(checks: readonly Check[]): void {
  for (const [requirement, isMet] of checks) console.log(`${isMet ? 'ok    ' : 'FAILED'}  ${requirement}`)
  const failed = checks.filter(([, isMet]) => !isMet).length
  if (failed > 0) throw new ReleaseError(`${failed} of ${checks.length} checks failed`)
}

function read(root: string, path: string): string {
  return readFileSync(join(root, path), 'utf8')
}
