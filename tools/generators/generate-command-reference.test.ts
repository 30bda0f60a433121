import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { COMMAND_REFERENCE_PATH, renderCommandReference } from './generate-command-reference.ts'

test('docs/reference/commands.md matches the command table', async () => {
  const page = await readFile(COMMAND_REFERENCE_PATH, 'utf8')
  assert.equal(page, renderCommandReference(), 'run: node tools/generators/generate-command-reference.ts')
})
