/** The leftovers of a file copy. sim/recovery/file-copies.test.ts covers the copy itself. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { createMemoryEngineStore } from '../../../../sim/disk/memory-engine.ts'
import { ByteReader } from '../../../base/byte-reader.ts'
import { makeGroupId, type ReplicaId } from '../../../base/ids.ts'
import { routeRaftSnapshots } from '../../host/snapshot-routes.ts'
import { RequestKind } from '../../transport/request-kinds.ts'
import type { Transport } from '../../transport/transport.ts'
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
  await nextTurn()
  assert(await keepsFiles(IDLE_MS - 1, false))
  assert(await keepsFiles(IDLE_MS, true))
  assert(!(await keepsFiles(IDLE_MS, false)))
})

test('a restarted receiver reports its status only once it knows whether a copy continues', async () => {
  const engines = createMemoryEngineStore()
  await (await engines.open('incoming-1')).close()
  const clock = { monotonicMs: () => 0 }
  const files = new FileReceiver({ group: 1, files: engines.files, clock, hasLeftovers: true } as never)
  const replica = { health: { kind: 'healthy' }, raft: { commit: 0 }, receiver: { incoming: null, files } }
  const handlers = new Map<number, Parameters<Transport['handle']>[1]>()
  routeRaftSnapshots(
    { handle: (kind, handler) => void handlers.set(kind, handler) },
    { receiving: () => replica as never, sending: () => null },
  )
  const isAnswered: boolean[] = []
  const ask = (): void =>
    handlers.get(RequestKind.snapshotStatus)?.(2 as ReplicaId, new ByteReader(Buffer.of(1)), (write) => {
      isAnswered.push(write !== null)
    })
  ask()
  await nextTurn()
  ask()
  assert.deepEqual(isAnswered, [false, true])
})
