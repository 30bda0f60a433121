/**
 * The MD5 checksum with which all services verify uploads. It has no security purpose.
 *
 * It is computed in slices, because hashing 8 MiB at once would block the event loop for the duration of
 * several client requests.
 */
import type { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'

const SLICE_BYTES = 256 * 1024

export async function contentSum(bytes: Buffer): Promise<Buffer> {
  const hash = createHash('md5')
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
    if (at > 0) await nextTurn()
    hash.update(bytes.subarray(at, at + SLICE_BYTES))
  }
  return hash.digest()
}
