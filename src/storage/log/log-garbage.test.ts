/** The cost of reading back a quiet group's entries from a WAL that a busy group has filled. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { append, openLogOn } from '../../../sim/log/log-corruption.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { type GroupId, makeGroupId } from '../../base/ids.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { LogRecord } from './shared-log.ts'

const [QUIET, BUSY] = [makeGroupId(1), makeGroupId(2)]
const FRAMES = 20
const LARGE_BYTES = 200_000

function base(group: GroupId, index: number): LogRecord {
  const position = { index: makeLogIndex(index), term: makeTerm(Math.min(index, 1)) }
  return { kind: 'base', group, position, membership: Buffer.from('m'), discardsTail: false }
}

function entry(group: GroupId, index: number, bytes: number): LogRecord {
  const payload = Buffer.alloc(bytes, index)
  return {
    kind: 'entries',
    group,
    entries: [{ index: makeLogIndex(index), term: makeTerm(1), kind: 1, payload }],
  }
}

/** Every frame holds a small entry of `QUIET`, and a large one of `BUSY` that has been compacted since. */
async function fill() {
  const sim = createSimDisk({ random: createSimRandom('log garbage') })
  const open = () => openLogOn(sim, 2 ** 20)
  const log = await open()
  await append(log, [base(QUIET, 0), base(BUSY, 0)])
  for (let index = 1; index <= FRAMES; index++)
    await append(log, [entry(QUIET, index, 10), entry(BUSY, index, LARGE_BYTES)])
  await append(log, [base(BUSY, FRAMES)])
  return { log, open }
}

test('garbage collection and a scrub report the buffers that they allocate', async () => {
  const { log } = await fill()
  for (const scan of [() => log.verify(() => undefined), () => log.collectGarbage()]) {
    let allocatedBytes = 0
    log.onAllocated = (bytes) => (allocatedBytes += bytes)
    await scan()
    assert(allocatedBytes > 2 * FRAMES * LARGE_BYTES, `${allocatedBytes} bytes were reported`)
  }
  assert.equal(log.metrics().segments, 1)
})

test('garbage collection stops reading once the group that it would copy is written to', async () => {
  const { log } = await fill()
  let frames = 0
  let written: Promise<void> | undefined
  log.onAllocated = () => {
    if (++frames === 3) written = append(log, [entry(QUIET, FRAMES + 1, 10)])
  }
  await log.collectGarbage()
  await written
  assert.equal(frames, 3)
  await log.collectGarbage()
  assert.equal(log.metrics().segments, 1)
  const quiet = (await log.readBack()).find(({ group }) => group === QUIET)
  assert.equal(quiet?.entries.length, FRAMES + 1)
})

test('a recovered entry does not keep the other records of its frame in memory', async () => {
  const { log, open } = await fill()
  await log.close()
  const { entries = [] } = (await open()).takeRecovered().find(({ group }) => group === QUIET) ?? {}
  assert.equal(entries.length, FRAMES)
  for (const { index, payload } of entries) {
    assert.deepEqual(payload, Buffer.alloc(10, index))
    assert(payload.buffer.byteLength <= Buffer.poolSize + 64, `${payload.buffer.byteLength} bytes are held`)
  }
})
