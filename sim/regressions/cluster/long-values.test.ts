import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MilvusClient } from '../../cluster/milvus-client.ts'
import { startScenario } from '../../cluster/scenario.ts'
import { LongValueClient } from '../../workloads/long-value-client.ts'
import { createSimClock } from '../../world/clock.ts'
import { createSimRandom } from '../../world/random.ts'

test('long values stay correct while their files tear, fail and flip bits', async () => {
  const lines: string[] = []
  const { cluster } = await startScenario({
    seed: 1,
    nodes: 3,
    hasIndexes: true,
    onLine: (line) => lines.push(line),
  })
  const random = createSimRandom(1)
  const clock = createSimClock(cluster.scheduler)
  const milvus = new MilvusClient(clock, random.fork('latency'), 10_000)
  const client = new LongValueClient({ clock, milvus, nodes: cluster.nodes, onShard: () => {} }, random)
  const unseen = () =>
    ['file failed', 'checksum mismatch in the value', 'reading the value'].filter(
      (fault) => !lines.some((line) => line.includes(fault)),
    )
  // The faults are random, so the run continues until each has occurred.
  for (let round = 0; round < 6 && unseen().length > 0; round++)
    await Promise.race([cluster.run(30_000), client.done])
  client.stop()
  assert(client.checkedRows > 100, `only ${client.checkedRows} rows were read`)
  assert.deepEqual(unseen(), [], 'no node logged these faults')
})
