/** Abrupt exits while native code runs. test/library-exit/exits.ts runs the same at full size. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'

test('an application that ends abruptly keeps its exit code and every acknowledged row', () => {
  const script = fileURLToPath(new URL('../library-exit/exits.ts', import.meta.url))
  // Without busy cores, which would disturb the tests that run beside this one.
  const { status, stdout, stderr } = spawnSync(process.execPath, [script, '--count', '5', '--idle'], {
    encoding: 'utf8',
  })
  assert.equal(status, 0, stdout + stderr)
  assert.match(stdout, /^5 of 5 exits/m)
})
