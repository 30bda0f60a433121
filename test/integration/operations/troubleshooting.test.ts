/** Runs the commands of docs/operations/troubleshooting.md on a real cluster that has the described faults. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { startThree } from '../counting-clients.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const HANG_TIMEOUT_MS = 300_000

test('a dead node is detected and healthy after a restart; slots move to another group and back', async (t) => {
  const [first, , third] = await startThree(t, 2)
  const holdfast = async (...words: readonly string[]) => {
    const done = await runHoldfast(t, [...words, '--data-dir', first.data])
    return { ...done, said: done.out + done.err }
  }
  const untilHealthy = async () => {
    const endMs = performance.now() + HANG_TIMEOUT_MS
    for (let report = await holdfast('doctor'); report.code !== 0; report = await holdfast('doctor'))
      assert(performance.now() < endMs, report.said)
  }
  await untilHealthy()
  third.process.kill('SIGKILL')
  await third.process.exited
  const found = await holdfast('doctor')
  assert.equal(found.code, 2)
  assert.match(found.out, /node n3: unreachable.*\n.*restart it/)
  await startNodeProcess(t, third.data, third.flags)
  await untilHealthy()

  const moved = await holdfast('cluster', 'move', '0-1999', '2', '--wait')
  assert.match(moved.said, / 1 +n\d +6192 +2000-8191\n +2 +n\d +10192 /)
  assert.match((await holdfast('cluster', 'show', '1')).out, / 1 +- +8192 +0-8191/)
  const rollback = await holdfast('cluster', 'rollback', '1', '--wait')
  assert.equal(rollback.code, 0, rollback.said)
  assert.match(rollback.said, /configuration \d+\n.*\n +1 +n\d +8192 +0-8191\n/)
  assert.match((await holdfast('cluster', 'rollback', '99')).err, /there is no configuration 99/)
})

test('a configuration error is reported with its line and column', async (t) => {
  const file = join(await temporaryDirectory(t), 'holdfast.yaml')
  await writeFile(file, 'redis-port: 6379\nmax-memory: much\n')
  const { code, err } = await runHoldfast(t, ['config', 'check', file])
  assert.equal(code, 1)
  assert.match(err, /holdfast[.]yaml:2:13.*max-memory.*much/)
})
