import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../sim/world/clock.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { type BootstrapParts, bootstrapCluster } from './bootstrap-cluster.ts'

test('failed bootstrap attempts are retried with a delay until one gets a reply', async () => {
  const scheduler = createScheduler()
  const attemptsMs: number[] = []
  const parts: BootstrapParts = {
    clock: createSimClock(scheduler),
    router: {
      submit: (_request, responder) => {
        if (attemptsMs.push(scheduler.nowMs) < 3) responder.fail({ kind: 'storage', error: new Error('EIO') })
        else responder.reply({ kind: 'refused', reason: 'the cluster is already bootstrapped' })
      },
    },
    isStopping: () => false,
    onFailure: (error) => assert.fail(error),
  }
  bootstrapCluster(parts, { kind: 'read' }, false)
  await scheduler.run()
  assert.deepEqual(attemptsMs, [0, 100, 200])
})
