/** Embeds WordNet glosses (Princeton University) with the model of examples/rag. The first use downloads the model. */
import { createRequire } from 'node:module'
import { readWordnet } from '../../test/compatibility/retrieval/wordnet.ts'

export const TEXT_DIMENSION = 384
const MODEL = 'Xenova/all-MiniLM-L6-v2'
const BATCH_TEXTS = 32

type Model = (texts: readonly string[], options: object) => Promise<{ readonly data: Float32Array }>
type Transformers = { readonly pipeline: (task: string, model: string, options: object) => Promise<Model> }

/**
 * Embeds the documents whose positions `isChosen` accepts. The queries are the first words of other glosses. Vectors have unit length, so L2 ranks
 * them as cosine does.
 */
export async function embedGlosses(
  queryCount: number,
  isChosen: (position: number) => boolean = () => true,
): Promise<{ readonly stored: Float32Array; readonly queries: Float32Array }> {
  const requireExample = createRequire(new URL('../../examples/rag/models/package.json', import.meta.url))
  const { pipeline } = requireExample('@huggingface/transformers') as Transformers
  const model = await pipeline('feature-extraction', MODEL, {
    dtype: 'fp32',
    session_options: { intraOpNumThreads: 1 },
  })
  const { documents, queries } = readWordnet(queryCount)
  const sample = documents.filter((_, at) => isChosen(at))
  return { stored: await embed(model, sample), queries: await embed(model, queries) }
}

async function embed(model: Model, texts: readonly string[]): Promise<Float32Array> {
  const vectors = new Float32Array(texts.length * TEXT_DIMENSION)
  // A batch is padded to its longest text, so texts of similar length go together.
  const sorted = [...texts.entries()].sort(([, left], [, right]) => left.length - right.length)
  for (let from = 0; from < sorted.length; from += BATCH_TEXTS) {
    if (from % (BATCH_TEXTS * 100) === 0) console.error(`embedded ${from} of ${texts.length} texts`)
    const batch = sorted.slice(from, from + BATCH_TEXTS)
    const { data } = await model(
      batch.map(([, text]) => text),
      { pooling: 'mean', normalize: true },
    )
    for (const [at, [row]] of batch.entries())
      vectors.set(data.subarray(at * TEXT_DIMENSION, (at + 1) * TEXT_DIMENSION), row * TEXT_DIMENSION)
  }
  return vectors
}
