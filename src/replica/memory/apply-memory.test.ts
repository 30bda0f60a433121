import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { EngineReader } from '../../env/engine.ts'
import { ApplyMemory } from './apply-memory.ts'

const MIB = 2 ** 20

test('after a large fetch, the command and the next one wait for the memory of another', async () => {
  const available = Promise.withResolvers<void>()
  const awaitedMib: number[] = []
  const memory = new ApplyMemory({
    ...UNLIMITED_LEASES,
    entryBytesMax: () => 100 * MIB,
    untilAvailable: (bytes) => {
      awaitedMib.push(bytes / MIB)
      return available.promise
    },
  })
  const engine: EngineReader = { getMany: async () => ['v'.repeat(12 * MIB)], range: async () => [] }
  const fetched = memory.guard()?.(engine).getMany(['key'])
  assert.equal(await Promise.race([fetched?.then(() => 'fetched'), setImmediate('waiting')]), 'waiting')
  available.resolve()
  await fetched
  memory.afterCommand(0, 0)
  await memory.beforeCommand()
  assert.deepEqual(awaitedMib, [48, 48])
})
