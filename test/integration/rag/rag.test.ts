/** The RAG example as a user runs it, with the real embedding model. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { startMilvusNode } from '../milvus-client.ts'

const EXAMPLE = fileURLToPath(new URL('../../../examples/rag/rag.ts', import.meta.url))

test('a paraphrase and an exact term each find their passage', async (t) => {
  const { address } = await startMilvusNode(t)
  const ask = (question: string): Promise<{ stdout: string; stderr: string }> =>
    promisify(execFile)(process.execPath, [EXAMPLE, question, address])
  const first = await ask('One of my servers died. How do I swap in a new one?')
  assert.match(first.stdout, /## Replace a failed node/)
  assert.match(first.stdout, /Question: One of my servers/)
  const second = await ask('bm25_k1')
  assert.match(second.stdout, /\[full-text\.md\]/)
  assert.doesNotMatch(second.stderr, /Indexing/, 'the second run reuses the collection')
})
