/** The findings of `holdfast doctor` on real clusters with faults. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type Running, startThree } from '../counting-clients.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

/** The test polls until each finding appears. */
const TEST_OPTIONS = { timeout: 60_000 }

async function runDoctor(
  t: TestContext,
  node: Running,
): Promise<{ readonly code: number | null; readonly out: string }> {
  const { code, out, err } = await runHoldfast(t, ['doctor', '--data-dir', node.data])
  assert.equal(err, '')
  return { code, out }
}

test(
  'doctor reports a healthy cluster, a hung node, a dead node and a lost majority',
  TEST_OPTIONS,
  async (t) => {
    const [first, second, third] = await startThree(t, 2)
    // At first the groups are under-replicated, and doctor reports that.
    let last = await runDoctor(t, first)
    while (last.code === 1) last = await runDoctor(t, first)
    assert.deepEqual(last, {
      code: 0,
      out: 'no problems found: all 3 nodes respond, every group has a leader\n',
    })
    third.process.kill('SIGSTOP')
    const hanging = await runDoctor(t, first)
    assert.equal(hanging.code, 2)
    assert.match(hanging.out, /CRITICAL {2}node n3: unreachable.*\n.*holdfast cluster remove-node/)
    third.process.kill('SIGCONT')
    for (const { process } of [second, third]) {
      process.kill('SIGKILL')
      await process.exited
    }
    last = await runDoctor(t, first)
    // Each group detects the loss at a different time.
    while (!last.out.includes('group 0: no leader')) last = await runDoctor(t, first)
    assert.equal(last.code, 2)
    assert.match(
      last.out,
      /node n2: unreachable[^]*group 0: no leader.*\n.*A majority of n1, n2, n3 must run/,
    )
  },
)

test('doctor exits with 2 if it finds no node', async (t) => {
  const { code, err } = await runHoldfast(t, ['doctor', '--data-dir', await temporaryDirectory(t)])
  assert.equal(code, 2)
  assert.match(err, /cannot check the cluster/)
})
