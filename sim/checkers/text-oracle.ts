/** Sparse and BM25 scores computed directly from all rows, to check searches against. Texts are words between single spaces. */
import assert from 'node:assert/strict'

export type Scores = ReadonlyMap<number, number>

const K1 = 1.2
const B = 0.75
const TOLERANCE = 1e-5

export function bm25Scores(texts: ReadonlyMap<number, string>, query: string): Scores {
  const documents = [...texts].map(([key, text]) => ({ key, words: text.split(' ') }))
  const averageLength = documents.reduce((sum, { words }) => sum + words.length, 0) / documents.length
  const scores = new Map<number, number>()
  for (const word of query.split(' ')) {
    const holders = documents.filter(({ words }) => words.includes(word))
    const idf = Math.log(1 + (documents.length - holders.length + 0.5) / (holders.length + 0.5))
    for (const { key, words } of holders) {
      const count = words.filter((one) => one === word).length
      const score = (idf * count * (K1 + 1)) / (count + K1 * (1 - B + (B * words.length) / averageLength))
      scores.set(key, (scores.get(key) ?? 0) + score)
    }
  }
  return scores
}

/** The inner products of word counts. */
export function productScores(texts: ReadonlyMap<number, string>, query: string): Scores {
  const products = [...texts].map(([key, text]) => {
    const matches = query.split(' ').flatMap((word) => text.split(' ').filter((one) => one === word))
    return [key, matches.length] as const
  })
  return new Map(products.filter(([, product]) => product > 0))
}

/** The hits must be the `limit` best rows with their own scores. Ties may come in any order. */
export function assertBestHits(
  keys: readonly number[],
  scores: ArrayLike<number>,
  expected: Scores,
  limit: number,
): void {
  const best = [...expected.values()].toSorted((left, right) => right - left).slice(0, limit)
  const details = `hits ${keys.join()} with scores ${Array.from(scores).join()}; expected scores ${best.join()}`
  assert(keys.length === best.length && new Set(keys).size === keys.length, details)
  for (const [rank, key] of keys.entries())
    for (const score of [best[rank], expected.get(key)])
      assert(Math.abs((scores[rank] as number) - (score ?? Number.NaN)) <= TOLERANCE * (score ?? 0), details)
}
