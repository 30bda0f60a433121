/** Queue limits, groups and batches with a client or a node of release 0.5. */
import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_5 } from '../../../tools/previous-release.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

test('a worker of release 0.5.0 obeys limits, groups and batches', async (t) => {
  const previous = (await importFromRelease(RELEASE_0_5, 'src/index.ts')) as typeof current
  const [node] = (await createNodes(t, RELEASE_0_5, 1)) as [UpgradeNode]
  await node.start('current')
  const url = `holdfast://127.0.0.1:${node.ports.redis}`
  await using db = await current.connect(url)
  await using old = await previous.connect(url)
  const queue = db.queues.get<string>('q')
  await queue.configure({ paused: true, concurrency: 1, rate: { max: 2, perMs: 200 } })
  const runs: string[] = []
  old.queues.get<string>('q').work(
    async (job) => {
      runs.push(`${job.data}:${(await old.queues.get('q').stats()).active}`)
      await old.atomic().complete(job).commit()
    },
    { concurrency: 10 },
  )
  await queue.addBatch(['a1', 'a2', 'a3'], { final: 'a', group: 'a' })
  await queue.addBatch(['b1'], { final: 'b', group: 'b' })
  const startMs = Date.now()
  await queue.configure({ paused: false })
  while ((await queue.stats()).completed < 6) await sleep(20)
  assert.equal(runs.join(' '), 'a1:1 b1:1 a2:1 b:1 a3:1 a:1')
  assert(Date.now() - startMs >= 400)
})

test('a node of release 0.5.0 runs jobs, and refuses the newer features with clusterVersionTooLow', async (t) => {
  const [node] = (await createNodes(t, RELEASE_0_5, 1)) as [UpgradeNode]
  await node.start('previous')
  await using db = await current.connect(`holdfast://127.0.0.1:${node.ports.redis}`)
  const [queue, refused] = [db.queues.get('q'), { code: 'clusterVersionTooLow' }]
  await assert.rejects(queue.add(1, { group: 'g' }), refused)
  await assert.rejects(queue.addBatch([1], { final: 1 }), refused)
  await assert.rejects(queue.configure({ paused: true }), refused)
  await assert.rejects(queue.clear('failed'), refused)
  await assert.rejects(queue.schedule('s', { cron: '* * * * *', data: 1, priority: 1 }), refused)
  const id = await queue.add(1)
  assert.partialDeepStrictEqual(await Readable.from(queue.scan('waiting')).toArray(), [{ id }])
  assert.partialDeepStrictEqual(await new Promise((run, onError) => queue.work(run, { onError })), { id })
})
