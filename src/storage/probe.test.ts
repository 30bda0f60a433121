import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk, type SimDiskCall, type SimDiskFault } from '../../sim/disk/disk.ts'
import { createSimRandom } from '../../sim/world/random.ts'
import { StorageProbe } from './probe.ts'

function fixture() {
  const sim = createSimDisk({ random: createSimRandom(7) })
  return { sim, probe: new StorageProbe(sim.disk(), createSimRandom(8)) }
}

test('succeeds on a healthy disk and leaves no files', async () => {
  const { sim, probe } = fixture()
  await probe.run()
  assert.deepEqual(sim.paths(), [])
})

test('reports too little free space before writing anything', async () => {
  const { sim, probe } = fixture()
  sim.setCapacity(6_400_000)
  sim.putFile('ballast', new Uint8Array(6_300_001))
  await assert.rejects(probe.run(), { name: 'diskFull' })
  assert.deepEqual(sim.paths(), ['ballast'])
})

const FAULTS: readonly (readonly [string, SimDiskCall['operation'], SimDiskFault, string])[] = [
  ['running out of inodes', 'open', { kind: 'error', errno: 'ENOSPC' }, 'diskFull'],
  ['a write that fails', 'write', { kind: 'error', errno: 'EIO' }, 'diskFault'],
  ['a sync that fails', 'datasync', { kind: 'error', errno: 'EDQUOT' }, 'quotaExceeded'],
  ['a read that fails', 'read', { kind: 'error', errno: 'EIO' }, 'diskFault'],
  ['an unclassified write error', 'write', { kind: 'error', errno: 'EUNATCH' }, 'healthWriteFailed'],
  ['an unclassified read error', 'read', { kind: 'error', errno: 'EUNATCH' }, 'healthReadFailed'],
  ['a misdirected read', 'read', { kind: 'misread', elsewhere: 512 }, 'healthMismatch'],
  ['a lost write', 'write', { kind: 'lose', elsewhere: null }, 'healthMismatch'],
]

for (const [what, operation, fault, name] of FAULTS) {
  test(`${what} is reported with its error name and leaves no files`, async () => {
    const { sim, probe } = fixture()
    sim.setFaults((call) => (call.operation === operation && call.path.startsWith('probe/') ? fault : null))
    await assert.rejects(probe.run(), { name })
    sim.setFaults(null)
    await probe.run()
    assert.deepEqual(sim.paths(), [])
  })
}

test('a later sweep removes files left by a failed removal or a crash', async () => {
  const { sim, probe } = fixture()
  sim.setFaults((call) => (call.operation === 'remove' ? { kind: 'error', errno: 'EIO' } : null))
  await probe.run()
  assert.equal(sim.paths().length, 1)
  sim.setFaults(null)
  await new StorageProbe(sim.disk(), createSimRandom(9)).sweep()
  assert.deepEqual(sim.paths(), [])
})

test('a probe that starts during a sweep is cleaned up too', async () => {
  const { sim } = fixture()
  const disk = sim.disk()
  const swept = Promise.withResolvers<void>()
  let isFirst = true
  const probe = new StorageProbe(
    {
      open: (path, mode) => disk.open(path, mode),
      makeDirectory: (path) => disk.makeDirectory(path),
      freeSpace: () => disk.freeSpace(),
      removeDirectory: async (path) => {
        await disk.removeDirectory(path)
        if (isFirst) await swept.promise
        isFirst = false
      },
    },
    createSimRandom(8),
  )
  // Finish the sweep once the new probe file exists, or else on the next event loop turn.
  sim.setFaults(({ operation }) => {
    if (operation === 'read') swept.resolve()
    return null
  })
  setImmediate(() => swept.resolve())
  await Promise.all([probe.sweep(), probe.run()])
  assert.deepEqual(sim.paths(), [])
})
