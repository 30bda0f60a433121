import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { INITIAL_APPLIED, recordingLogger, STORE_LIMITS } from '../../../test/support/replica-helpers.ts'
import { storageError } from '../../base/errors/errors.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import { INDEX_ZERO } from '../../base/log-entry.ts'
import type { Raft } from '../../raft/raft.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { StateTransfer } from './state-transfer.ts'

const [self, leader] = [1, 2].map(makeReplicaId)

test('a snapshot request that gets no response is retried', async () => {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const engine = await createMemoryEngineStore().open('refill-1')
  const membership = { voters: [self, leader], votersOutgoing: [], learners: [], learnersNext: [] }
  const raft = { id: self, leader, term: 1, lastIndex: INDEX_ZERO, membershipAt: () => membership }
  const askedMs: number[] = []
  const refill = new StateTransfer(
    {
      clock,
      logger: recordingLogger([]),
      transport: { request: () => void askedMs.push(Math.round(clock.monotonicMs())) },
    },
    {
      group: makeGroupId(1),
      raft: raft as unknown as Raft,
      engine,
      found: { applied: INITIAL_APPLIED, hash: new StoredHash() },
      options: { store: STORE_LIMITS, logBytesMax: 1_000 },
      oldState: () => assert.fail('no snapshot arrives'),
      reaches: () => true,
      requireVersion: () => undefined,
      partitionOf: () => 0,
      obstacle: () => (askedMs.length < 3 ? null : storageError('cancelled')),
    },
  )
  await assert.rejects(
    driveUntilSettled(scheduler, () => refill.run()),
    { name: 'cancelled' },
  )
  assert.deepEqual(askedMs, [1, 1_051, 2_101])
})
