/** Seeded texts whose word frequencies follow Zipf's law. */
import { createSimRandom } from '../../sim/world/random.ts'

const VOCABULARY = 50_000
const random = createSimRandom(1)
const vocabulary = Array.from({ length: VOCABULARY }, () => random.next().toString(36).slice(2, 8))

/** Three fairly common words. */
export const TEXT_QUERY: string = vocabulary.slice(100, 103).join(' ')

export function randomText(words: number): string {
  return Array.from({ length: words }, () => vocabulary[Math.floor(VOCABULARY ** random.next())]).join(' ')
}
