import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { blockingRequestOf } from '../../../../redis/blocking-request.ts'
import { internalCommand } from '../../../../redis/data-request.ts'
import type { Reply } from '../../../../state/keys/reply.ts'
import { BlockedClient } from './blocked-client.ts'

const NO_GROUP: Reply = { kind: 'error', text: 'NOGROUP' }

for (const isWakeupLost of [false, true])
  test(`XREADGROUP ends if its group is destroyed during an attempt${isWakeupLost ? ', and the wakeup is lost' : ''}`, async () => {
    const request = blockingRequestOf(internalCommand('xreadgroup group g c block 0 streams s >'.split(' ')))
    let attempts = 0
    const client = new BlockedClient(request ?? assert.fail(), {
      enqueue: async () => {},
      async execute({ info }) {
        if (info.name !== 'xreadgroup') return []
        // The second attempt is the first with a ticket.
        if (++attempts === 2 && !isWakeupLost) client.signal('wake')
        return attempts > 2 ? NO_GROUP : null
      },
    })
    const outcome = client.run()
    await nextTurn()
    if (isWakeupLost) client.signal('renew')
    await nextTurn()
    client.interrupt(null)
    assert.deepEqual((await outcome).reply, NO_GROUP)
  })
