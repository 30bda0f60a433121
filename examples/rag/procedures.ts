/** The code that runs in the node. `open()` and `holdfast start` take the path of this file in their option `procedures`. */
import { procedure } from 'holdfast/connect'
import { CHUNKS, DOCUMENTS, EMBED_QUEUE, ORIGINALS } from './schema.ts'

type Upload = {
  readonly id: string
  readonly owner: string
  readonly name: string
  readonly words: number
  readonly original: string
  readonly chunks: readonly string[]
}

/**
 * Replaces the owner's document of this name, and adds the jobs that embed its chunks. In a transaction, the delete and its cascade
 * would run twice: in a round trip that returns its result, and again in the commit. Here the whole upload is one call.
 */
export const replaceDocument = procedure(
  {
    tables: { rag_documents: DOCUMENTS, rag_chunks: CHUNKS, rag_originals: ORIGINALS },
    queues: [EMBED_QUEUE],
  },
  async (tx, { id, owner, name, words, original, chunks }: Upload) => {
    const documents = tx.table('rag_documents')
    const rows = chunks.map((text, at) => ({ id: `${id}#${at}`, owner, name, text }))
    await documents.deleteMany({ where: { owner, name } })
    await documents.insert([
      { id, owner, name, words, status: 'embedding', chunks: rows.length, embedded: 0 },
    ])
    await tx.table('rag_chunks').insert(rows)
    await tx.table('rag_originals').insert([{ owner, id, text: original }])
    const steps = rows.map((row) => ({ owner, document: id, chunk: row.id }))
    // Groups take turns, so one user's large upload does not delay the others.
    tx.enqueueBatch(EMBED_QUEUE, steps, { final: { owner, document: id }, group: owner, maxAttempts: 5 })
  },
)
