/** The leftovers of a file copy. sim/recovery/file-copies.test.ts covers the copy itself. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { createMemoryEngineStore } from '../../../../sim/disk/memory-engine.ts'
import { makeGroupId } from '../../../base/ids.ts'
import { IDLE_MS } from '../incoming-snapshot.ts'
import { FileReceiver } from './file-receiver.ts'

test('idle files are deleted if a copy of records does not fit beside them', async () => {
  const engines = createMemoryEngineStore()
  await (await engines.open('incoming-1')).close()
  const world = { nowMs: 0, fits: false }
  const receiver = new FileReceiver({
    group: makeGroupId(1),
    engines,
    files: engines.files,
    clock: { monotonicMs: () => world.nowMs },
    space: { isSpaceLow: false, acceptsSnapshot: () => world.fits },
    hasLeftovers: true,
    isEmpty: () => true,
  } as never)
  const keepsFiles = async (nowMs: number, fits: boolean): Promise<boolean> => {
    Object.assign(world, { nowMs, fits })
    receiver.tick()
    await nextTurn()
    return (await engines.list()).length > 0
  }
  assert(receiver.isRecovering)
  await nextTurn()
  assert(await keepsFiles(IDLE_MS - 1, false))
  assert(await keepsFiles(IDLE_MS, true))
  assert(!(await keepsFiles(IDLE_MS, false)))
})
