/** Checks what actionlint cannot: that the workflows run the suites, and that a release waits for them. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { it } from 'node:test'
import { parse } from 'yaml'
import { PROJECT_ROOT } from '../source-files.ts'
import { SUITES } from './suites.ts'

type Job = {
  readonly needs?: string | readonly string[]
  readonly permissions?: Readonly<Record<string, string>>
  readonly with?: { readonly selection: string }
}

function jobsOf(workflow: string): Readonly<Record<string, Job>> {
  return parse(readFileSync(path.join(PROJECT_ROOT, '.github/workflows', workflow), 'utf8')).jobs
}

for (const workflow of ['nightly.yml', 'release.yml'])
  it(`${workflow} runs every suite of a release, except those that need a special host`, () => {
    const selection = jobsOf(workflow)['suites']?.with?.selection ?? assert.fail('no job runs the suites')
    const command = [path.join(import.meta.dirname, 'main.ts'), '--list', selection]
    const matrix: { suite: string }[] = JSON.parse(
      execFileSync(process.execPath, command, { encoding: 'utf8' }),
    )
    const omitted = SUITES.filter(
      ({ name, runsFor }) => runsFor.includes('release') && !matrix.some(({ suite }) => suite === name),
    )
    assert.deepEqual(
      omitted.map(({ name }) => name),
      ['platforms', 'kubernetes'],
    )
  })

it('only the build of a release starts before the suites have passed', () => {
  const jobs = jobsOf('release.yml')
  const waitsForSuites = (name: string): boolean =>
    name === 'suites' || [jobs[name]?.needs ?? []].flat().some(waitsForSuites)
  assert.deepEqual(
    Object.keys(jobs).filter((name) => !waitsForSuites(name)),
    ['build'],
  )
})

it('the package is published with the identity of its job, and without a secret', () => {
  const job = jobsOf('release.yml')['publish-package']
  assert.deepEqual(job?.permissions, { 'id-token': 'write' })
  assert.doesNotMatch(JSON.stringify(job), /secrets\./)
})
