import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { createSimObjectStore } from '../../../sim/object-store/object-store.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import type { ObjectStoreAbilities } from '../../env/object-store.ts'
import { checkStore, printAbilities } from './store-check.ts'

type Result = { readonly code: number; readonly out: string; readonly err: string }

async function run(command: (context: CommandContext) => Promise<number>): Promise<Result> {
  let out = ''
  let err = ''
  const context: CommandContext = {
    environment: {},
    processId: 1,
    write: (text) => void (out += text),
    writeError: (text) => void (err += text),
    exit: (code) => assert.fail(`exit ${code}`),
  }
  return { code: await command(context), out, err }
}

test('a healthy directory passes the check, which leaves no object behind', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-check-'))
  t.after(() => rm(directory, { recursive: true }))
  const { code, out, err } = await run((context) => checkStore(pathToFileURL(directory).href, context))
  assert.deepEqual([code, err], [0, ''])
  assert.match(out, /conditional create +yes\n/)
  assert.deepEqual(await readdir(directory), ['~incoming'])
})

test('a store that ignores conditional writes fails the check, with an explanation', async () => {
  const store = createSimObjectStore({ faults: () => ({ kind: 'ignoreCondition' }) }).connect()
  const abilities: ObjectStoreAbilities = await store.probe()
  const { code, out, err } = await run((context) => printAbilities(abilities, context))
  assert.equal(code, 1)
  assert.match(out, /conditional create +NO\n/)
  assert.match(out, /read after write +yes\n/)
  assert.match(err, /concurrent writers may overwrite each other/)
})

test('a store that cannot be opened or reached is an error with a hint', async () => {
  const wrong = await run((context) => checkStore('ftp://host/a', context))
  assert.equal(wrong.code, 1)
  assert.match(
    wrong.err,
    /9006 invalidConfiguration: ftp: is not a supported object store scheme\n {2}Use one of file/,
  )
  const missing = await run((context) => checkStore('file:///nonexistent/backups', context))
  assert.equal(missing.code, 1)
  assert.match(
    missing.err,
    /3016 bucketMissing: the directory \/nonexistent\/backups does not exist\n {2}Create it/,
  )
})
