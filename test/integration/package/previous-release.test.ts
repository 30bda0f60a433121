/** The guide's programs and the API suite of the previous release compile and pass with the installed package. */
import { cpSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { checkoutOf, LATEST_RELEASE } from '../../../tools/previous-release.ts'
import { readManualProgram } from '../library-manual.ts'
import { compile, run, withServer, writeSource } from './consumer-project.ts'
import { installed, PINNED, scratch } from './installations.ts'

const PAGES =
  'deploying errors growing indexes keys library migrations queries queues relations reports schema-changes search sharded-tables tables testing transactions user-input'

after(() => rmSync(scratch, { recursive: true, force: true }))
const release = checkoutOf(LATEST_RELEASE.name)
const shell = await installed(PINNED)

for (const page of PAGES.split(' '))
  test(`${page}.md of ${LATEST_RELEASE.name} compiles, and gives the results that it shows`, async () => {
    await writeSource(shell, `${page}/main.ts`, readManualProgram(`${page}.md`, release))
    await compile(shell, `${page}/main.ts`)
    const backups = join(shell.cwd, page, 'backups')
    mkdirSync(backups)
    await run(
      { ...shell, cwd: join(shell.cwd, page), variables: { BACKUP_URL: pathToFileURL(backups).href } },
      'node',
      'main.js',
    )
  })

test(`the API suite of ${LATEST_RELEASE.name} compiles, and passes against open() and connect()`, async () => {
  cpSync(join(release, 'test/integration/api'), join(shell.cwd, 'api'), { recursive: true })
  await compile(shell, 'api/*.ts')
  await run(shell, 'node', 'api/main.js')
  await withServer(shell, join(scratch, 'server'), async ({ options }) => {
    await run(shell, 'node', 'api/main.js', `holdfast://${options.host}:${options.port}`)
  })
})
