/** Checks a whole file in RocksDB's log format that a test holds in memory. */
import type { Buffer } from 'node:buffer'
import {
  checkLogBlock,
  LOG_BLOCK_BYTES,
  type LogCheck,
  type LogCheckState,
} from '../../src/env-node/engine/log-check.ts'

export function checkLogBytes(bytes: Buffer): LogCheck {
  const state: LogCheckState = { isInRecord: false }
  for (let offset = 0; offset < bytes.length; offset += LOG_BLOCK_BYTES) {
    const block = bytes.subarray(offset, offset + LOG_BLOCK_BYTES)
    const found = checkLogBlock(state, block, offset, offset + LOG_BLOCK_BYTES >= bytes.length)
    if (found !== null) return found
  }
  return { kind: 'whole' }
}
