/** An embedding model and a reranker, both run locally. This directory has its own dependencies, because they take 500 MB. */
import { AutoModelForSequenceClassification, AutoTokenizer, pipeline } from '@huggingface/transformers'

const EMBEDDER = 'Xenova/all-MiniLM-L6-v2'
const RERANKER = 'cross-encoder/ms-marco-MiniLM-L6-v2'
/** One thread leaves the other cores to an embedded database. */
const OPTIONS = { dtype: 'fp32', session_options: { intraOpNumThreads: 1 } }

console.error('Loading the models; the first run downloads 180 MB')
const embedder = await pipeline('feature-extraction', EMBEDDER, OPTIONS)
const tokenize = await AutoTokenizer.from_pretrained(RERANKER)
const reranker = await AutoModelForSequenceClassification.from_pretrained(RERANKER, OPTIONS)

export async function embed(text) {
  return (await embedder(text, { pooling: 'mean', normalize: true })).data
}

export async function score(question, passage) {
  const { logits } = await reranker(tokenize(question, { text_pair: passage, truncation: true }))
  return logits.data[0]
}
