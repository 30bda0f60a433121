/** The files of docs/guide/procedures.md in a project that has installed the package. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { build } from 'esbuild'
import { connect } from '../../../src/connect.ts'
import { readManualFiles, readManualProgram } from '../library-manual.ts'
import { compile, run, type Shell, withServer, writeSource } from './consumer-project.ts'

const PAGE = 'procedures.md'
const EXAMPLE_URL = "'holdfast://db1'"

export async function checkProcedures(project: Shell): Promise<void> {
  const shell = { ...project, cwd: join(project.cwd, 'procedures') }
  const files = { ...readManualFiles(PAGE), 'main.ts': readManualProgram(PAGE) }
  for (const [name, text] of Object.entries(files))
    await writeSource(shell, name, text.replace(EXAMPLE_URL, 'process.argv[2] as string'))
  await compile(project, 'procedures/*.ts')
  await run(shell, 'node', 'main.ts')

  // As in a container, no package is installed beside the bundle.
  const outfile = join(project.cwd, '../procedures.mjs')
  const entryPoints = [join(shell.cwd, 'procedures.ts')]
  await build({ entryPoints, outfile, bundle: true, platform: 'node', format: 'esm', external: ['holdfast'] })
  const server = { ...project, variables: { HOLDFAST_PROCEDURES: outfile } }
  await withServer(server, join(shell.cwd, 'data'), async ({ options }) => {
    const url = `holdfast://${options.host}:${options.port}`
    await using db = await connect(url)
    const accounts = await db.tables.create('accounts', { schema: { cents: 'integer' } })
    await accounts.insert([1, 2].map((id) => ({ id, cents: 500 })))
    assert.equal((await run(shell, 'node', 'client.ts', url)).stdout, '300\n')
    assert.equal((await accounts.getOne({ id: 2 })).cents, 700)
  })
}
