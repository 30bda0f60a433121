/** Exits of applications and servers while native code runs. test/faults/library-exit/exits.ts runs the first test at full size. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { open } from '../../../src/index.ts'
import { DIMENSION, LOADED_ROWS, rowsFrom } from '../../faults/library-exit/plan.ts'
import { type SpawnOptions, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

test('an application that ends abruptly keeps its exit code and every acknowledged row', () => {
  const script = fileURLToPath(new URL('../../faults/library-exit/exits.ts', import.meta.url))
  // Pass --idle, because busy cores would disturb the tests that run concurrently.
  const { status, stdout, stderr } = spawnSync(process.execPath, [script, '--count', '5', '--idle'], {
    encoding: 'utf8',
  })
  assert.equal(status, 0, stdout + stderr)
  assert.match(stdout, /^5 of 5 exits/m)
})

test('a second signal during an index check makes the server exit with code 130 instead of crashing', async (t) => {
  const dataDir = await temporaryDirectory(t)
  const db = await open({ dataDir })
  await (await db.tables.create('rows', { dimension: DIMENSION })).insert(rowsFrom(0, LOADED_ROWS))
  await db.close()
  rmSync(join(dataDir, 'indexes'), { recursive: true, force: true })
  const node = await startNodeProcess(t, dataDir, [], preloading('../signals-in-search.ts'))
  assert.deepEqual(await node.exited, { code: 130, signal: null }, node.err())
})

test('SIGTERM exits with 0 when the last flush outlasts the drain timeout', async (t) => {
  const node = await startNodeProcess(
    t,
    await temporaryDirectory(t),
    ['--drain-timeout', '0'],
    preloading('../slow-flush.ts'),
  )
  node.kill('SIGTERM')
  assert.deepEqual(await node.exited, { code: 0, signal: null }, node.err())
  assert.match(node.out(), /slow flush/)
})

function preloading(file: string): SpawnOptions {
  return { environment: { NODE_OPTIONS: `--import=${new URL(file, import.meta.url).href}` } }
}
