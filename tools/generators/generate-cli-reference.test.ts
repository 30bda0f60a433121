import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { CLI_REFERENCE_PATH, renderCliReference } from './generate-cli-reference.ts'

test('docs/reference/cli.md matches the definitions of the commands', async () => {
  const page = await readFile(CLI_REFERENCE_PATH, 'utf8')
  assert.equal(page, renderCliReference(), 'run: node tools/generators/generate-cli-reference.ts')
})
