import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { ByteBlocks } from './byte-blocks.ts'

test('a range keeps its bytes while it grows at both ends and is freed from the front', () => {
  const random = createSimRandom(3)
  const all = new Uint8Array(2_000_000).map((_, at) => at % 251)
  const blocks = new ByteBlocks()
  for (let [start, end] = [0, 0]; end < all.length;) {
    const appended = all.subarray(end, end + random.below(random.pick([600, 150_000])))
    blocks.write(appended, end)
    end += appended.length
    const next = Math.max(0, Math.min(end, start - 70_000 + random.below(200_000)))
    if (next < start) blocks.write(all.subarray(next, start), next)
    else blocks.freeBefore(next)
    start = next
    const found = new Uint8Array(end - start)
    blocks.read(found, start)
    assert.deepEqual(found, all.subarray(start, end))
  }
})
