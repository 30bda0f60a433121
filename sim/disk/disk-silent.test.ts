import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { DiskFile } from '../../src/env/disk.ts'
import { createSimRandom } from '../world/random.ts'
import { createSimDisk, type SimDisk, type SimDiskFault } from './disk.ts'

const SECTOR_BYTES = 512
const sector = (letter: string): Buffer => Buffer.alloc(SECTOR_BYTES, letter)

async function withThreeSectors(): Promise<{ sim: SimDisk; file: DiskFile }> {
  const sim = createSimDisk({ random: createSimRandom(1) })
  const file = await sim.disk().open('file', 'create')
  await file.writeAndSync([Buffer.alloc(3 * SECTOR_BYTES, '-')], 0)
  await sim.disk().syncDirectory('.')
  return { sim, file }
}

function nextWrite(sim: SimDisk, fault: SimDiskFault): void {
  let isDone = false
  sim.setFaults((call) => {
    if (isDone || call.operation !== 'write') return null
    isDone = true
    return fault
  })
}

function letters(sim: SimDisk): string {
  const bytes = sim.bytes('file')
  return [0, 1, 2].map((at) => String.fromCharCode(bytes[at * SECTOR_BYTES] ?? 0)).join('')
}

test('a write is permanently lost once a later write to the file is durable', async () => {
  const { sim, file } = await withThreeSectors()
  nextWrite(sim, { kind: 'lose', elsewhere: null })
  await file.writeAndSync([sector('a')], 0)
  assert.equal(letters(sim), '---')
  assert.equal(sim.silentLosses, 0)
  await file.writeAndSync([sector('b')], SECTOR_BYTES)
  assert.equal(sim.silentLosses, 1)
  sim.crash()
  assert.equal(letters(sim), '-b-')
})

test('the last write before a crash is never lost, since that would be undetectable', async () => {
  const { sim, file } = await withThreeSectors()
  nextWrite(sim, { kind: 'lose', elsewhere: null })
  await file.writeAndSync([sector('a')], 0)
  sim.crash()
  assert.equal(letters(sim), 'a--')
  assert.equal(sim.silentLosses, 0)
})

test('a misdirected write overwrites another location', async () => {
  const { sim, file } = await withThreeSectors()
  nextWrite(sim, { kind: 'lose', elsewhere: 2 * SECTOR_BYTES })
  await file.writeAndSync([sector('a')], 0)
  await file.writeAndSync([sector('b')], SECTOR_BYTES)
  assert.equal(letters(sim), '-ba')
})

test('a misdirected read returns bytes from another location', async () => {
  const { sim, file } = await withThreeSectors()
  await file.writeAndSync([sector('a')], 0)
  sim.setFaults((call) => (call.operation === 'read' ? { kind: 'misread', elsewhere: SECTOR_BYTES } : null))
  assert.equal((await file.read(0, 1)).toString(), '-')
})

test('a file can be truncated and a rename undone at rest', async () => {
  const { sim } = await withThreeSectors()
  sim.cutFile('file', SECTOR_BYTES)
  sim.crash()
  assert.equal(sim.bytes('file').length, SECTOR_BYTES)
  sim.undoRename('before', 'file')
  sim.crash()
  assert.deepEqual(sim.paths(), ['before'])
})

test('a directory entry can be lost even if a crashed process never synced the directory', async () => {
  for (const lose of [
    (sim: SimDisk) => sim.undoRename('new', 'file'),
    (sim: SimDisk) => sim.loseFile('file'),
  ]) {
    const sim = createSimDisk({ random: createSimRandom(1) })
    const disk = sim.disk()
    const file = await disk.open('new', 'create')
    await file.writeAndSync([sector('a')], 0)
    await disk.rename('new', 'file')
    sim.kill()
    lose(sim)
    assert.ok(!sim.paths().includes('file'))
    sim.crash()
    assert.ok(!sim.paths().includes('file'))
  }
})
