import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { openSync } from 'node:fs'
import { devNull } from 'node:os'
import { test } from 'node:test'
import { collectGarbage } from '../collect-garbage.ts'
import { LogSink } from './log-sink.ts'

function bufferBytes(): number {
  // The second collection waits until the buffers that the first has found are freed.
  for (let count = 0; count < 2; count++) collectGarbage(Number.POSITIVE_INFINITY)
  return process.memoryUsage().arrayBuffers
}

test('queued lines retain no slabs of the buffer pool', () => {
  const sink = new LogSink(openSync(devNull, 'w'), () => assert.fail('lines were dropped'))
  const before = bufferBytes()
  // No write can complete during this loop, so all lines but the first stay queued.
  for (let line = 0; line < 1_000; line++) {
    sink.write(`line ${line}\n`)
    for (let count = 0; count < 4; count++) Buffer.allocUnsafe(Buffer.poolSize / 4)
  }
  const retainedBytes = bufferBytes() - before
  assert(retainedBytes < 1_000_000, `${retainedBytes} bytes`)
})
