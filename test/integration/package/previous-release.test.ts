/** With the edits in guide-upgrades.ts, the programs of the previous release's guide compile and pass with the installed package. */
import assert from 'node:assert/strict'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { checkoutOf, LATEST_RELEASE } from '../../../tools/previous-release.ts'
import { readManualProgram } from '../library-manual.ts'
import { compile, run, writeSource } from './consumer-project.ts'
import { applyEdits, GUIDE_UPGRADES } from './guide-upgrades.ts'
import { installed, PINNED, scratch } from './installations.ts'

const PAGES =
  'deploying errors growing indexes keys library migrations queries queues relations reports schema-changes search sharded-tables tables testing transactions user-input'

after(() => rmSync(scratch, { recursive: true, force: true }))
const release = checkoutOf(LATEST_RELEASE.name)
const shell = await installed(PINNED)

for (const page of PAGES.split(' '))
  test(`${page}.md of ${LATEST_RELEASE.name} gives its results, or a refusal that leads to them`, async () => {
    const [program, edits] = [readManualProgram(`${page}.md`, release), GUIDE_UPGRADES[page] ?? []]
    const runIn = (directory: string, file: string): Promise<unknown> => {
      const [cwd, backups] = [join(shell.cwd, directory), join(shell.cwd, directory, 'backups')]
      mkdirSync(backups)
      return run({ ...shell, cwd, variables: { BACKUP_URL: pathToFileURL(backups).href } }, 'node', file)
    }
    for (const [at, [before, , refusal]] of edits.entries()) {
      assert(program.includes(before), `the program lacks ${before}`)
      if (refusal === undefined) continue
      await writeSource(shell, `${page}-${at}/main.ts`, applyEdits(program, edits.toSpliced(at, 1)))
      await assert.rejects(runIn(`${page}-${at}`, 'main.ts'), refusal)
    }
    await writeSource(shell, `${page}/main.ts`, applyEdits(program, edits))
    await compile(shell, `${page}/main.ts`)
    await runIn(page, 'main.js')
  })
