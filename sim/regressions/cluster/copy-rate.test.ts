/** `HOLDFAST.PLACEMENT COPYRATE` sets one limit for every node, including those that restart or join later. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { CopyRateStatus } from '../../../src/state/cluster/copy-rate.ts'
import { startScenario } from '../../cluster/scenario.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { createSimRandom } from '../../world/random.ts'
import { sendPlacement } from './operator.ts'

const MIB = 1024 * 1024
const OPTION: CopyRateStatus = { bytesPerSecond: 7 * MIB, source: 'option' }
const SETTINGS: readonly (readonly [word: string, expected: CopyRateStatus])[] = [
  [String(MIB), { bytesPerSecond: MIB, source: 'cluster' }],
  ['unlimited', { bytesPerSecond: null, source: 'cluster' }],
  ['default', OPTION],
]

test('every node follows each change of the copy rate, although one is down and may lose its disk', async () => {
  const { cluster } = await startScenario({ seed: 1, nodes: 3, node: { copyRate: 7 * MIB } })
  const [first, ...others] = cluster.nodes as [SimNode, ...SimNode[]]
  const random = createSimRandom(1)
  for (const [round, [word, expected]] of [...SETTINGS, ...SETTINGS].entries()) {
    const absent = random.pick(others)
    absent.crash('reset', random.chance(0.5))
    assert.match(await sendPlacement(cluster, ['COPYRATE', word]), /bulk/)
    if (round % 2 === 0) absent.wipe([first.peerAddress])
    absent.start()
    await cluster.run(3_000)
    for (const { running } of cluster.nodes) assert.deepEqual(running?.status().copyRate, expected)
  }
})

test('a copy rate below 1 MiB per second is refused', async () => {
  const { cluster } = await startScenario({ seed: 1, nodes: 1 })
  for (const word of [String(MIB - 1), '0', '-5'])
    assert.match(
      await sendPlacement(cluster, ['COPYRATE', word]),
      /must be at least 1048576 bytes per second/,
    )
  assert.match(await sendPlacement(cluster, ['COPYRATE', 'fast']), /not an integer/)
  assert.deepEqual(cluster.nodes[0]?.running?.status().copyRate, {
    bytesPerSecond: 100 * MIB,
    source: 'option',
  })
})
