/**
 * A Bloom filter of 32-bit hashes that grows by levels. A hash selects one block of each level, and one bit in each of the
 * block's eight words, so a lookup reads one cache line per level. A full level has about 0.13% false positives.
 */
import assert from 'node:assert/strict'

const BLOCK_WORDS = 8
const BLOCK_BYTES = 4 * BLOCK_WORDS
export const FILTER_BYTES_PER_KEY = 2
/** Odd multipliers, one per word of a block. */
const MULTIPLIERS = Int32Array.of(
  0x9e37_79b1,
  0x6d2b_79f5,
  0x1b87_3c4b,
  0xd3a2_646d,
  0x58f3_8ded,
  0xb55a_4f09,
  0x3d4d_51cb,
  0xfd70_46c5,
)

export class BloomFilter {
  /** New hashes go to the last level. */
  readonly #levels: Int32Array[] = []
  bytes = 0
  /** The number of hashes added, not counting those that the filter already reported as present. */
  keys = 0

  /** The keys that fit at the nominal false positive rate. More keys only raise that rate. */
  get capacity(): number {
    return this.bytes / FILTER_BYTES_PER_KEY
  }

  /** Adds a level of at most `bytesMax`, and returns its size: 0 if not even one block fits. */
  grow(bytesMax: number): number {
    const blocks = Math.floor(bytesMax / BLOCK_BYTES)
    if (blocks < 1) return 0
    this.#levels.push(new Int32Array(blocks * BLOCK_WORDS))
    this.bytes += blocks * BLOCK_BYTES
    return blocks * BLOCK_BYTES
  }

  /** False only if the hash was never added. */
  mayHave(hash: number): boolean {
    for (const words of this.#levels) {
      const first = blockOf(hash, words)
      let at = 0
      while (at < BLOCK_WORDS && ((words[first + at] as number) & bitOf(hash, at)) !== 0) at += 1
      if (at === BLOCK_WORDS) return true
    }
    return false
  }

  /** Returns false if `mayHave` was already true. The filter must have a level. */
  add(hash: number): boolean {
    if (this.mayHave(hash)) return false
    const words = this.#levels.at(-1) ?? assert.fail('the filter has no level')
    const first = blockOf(hash, words)
    for (let at = 0; at < BLOCK_WORDS; at++)
      words[first + at] = (words[first + at] as number) | bitOf(hash, at)
    this.keys += 1
    return true
  }
}

/** The index of the block's first word. Scaling the hash, instead of masking it, allows levels of any size. */
function blockOf(hash: number, words: Int32Array): number {
  return Math.floor(((hash >>> 0) / 2 ** 32) * (words.length / BLOCK_WORDS)) * BLOCK_WORDS
}

function bitOf(hash: number, word: number): number {
  return 1 << (Math.imul(hash, MULTIPLIERS[word] as number) >>> 27)
}
