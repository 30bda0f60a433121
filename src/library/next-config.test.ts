import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { openDatabase } from './database.ts'
import { withHoldfast } from './next-config.ts'

const CONFIG = {
  serverExternalPackages: ['pg'],
  outputFileTracingIncludes: { '/**': ['fonts/*'], '/a': ['a'] },
}

test('without standalone output, only the external package is added', () => {
  assert.deepEqual(withHoldfast(CONFIG), { ...CONFIG, serverExternalPackages: ['pg', 'holdfast'] })
})

test("the application's patterns are kept, and Holdfast's are relative to its directory", () => {
  const includes = withHoldfast(
    { ...CONFIG, output: 'standalone' },
    import.meta.dirname,
  ).outputFileTracingIncludes
  assert.deepEqual(includes['/a'], ['a'])
  assert.deepEqual(includes['/**'].slice(0, 2), ['fonts/*', '../../package.json'])
})

test('a function or a promise is refused, because its options would be lost', () => {
  for (const config of [() => CONFIG, Promise.resolve(CONFIG)])
    assert.throws(() => withHoldfast(config), /configuration object/)
})

test('open() refuses a directory in the standalone output, and accepts one beside it', async (t) => {
  const project = await mkdtemp(join(tmpdir(), 'holdfast-next-'))
  t.after(() => rm(project, { recursive: true }))
  const openAndClose = async (path: string) => (await openDatabase({ dataDir: join(project, path) })).close()
  await assert.rejects(openAndClose('.next/standalone/holdfast-data'), {
    code: 'parameterInvalid',
    message: /next build deletes/,
  })
  assert.equal(existsSync(join(project, '.next')), false)
  await openAndClose('shop.next/standalone')
})
