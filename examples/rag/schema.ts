/** The collections of the application, and the migrations that bring a database of any age to their current schema. */
import type { Database, Migration } from 'holdfast'

/** A new application needs neither `hashTag` nor braces in its keys. They appear here because existing databases of the example have them. */
const DOCUMENTS_V1 = {
  id: 'string',
  hashTag: 'rag',
  schema: { owner: 'string', name: 'string', status: 'string', chunks: 'integer', embedded: 'integer' },
  unique: [['owner', 'name']],
} as const
/** `words` is optional, because instances of the previous version write rows without it during a rolling deployment. */
export const DOCUMENTS = { ...DOCUMENTS_V1, schema: { ...DOCUMENTS_V1.schema, words: 'integer?' } } as const

export const CHUNKS = {
  id: 'string',
  hashTag: 'rag',
  dimension: 384,
  optionalVector: true,
  analyzer: 'english',
  schema: { owner: 'string', name: 'string' },
  indexes: [['owner', 'name']],
} as const

export const originalKey = (document: string): string => `{rag}:original:${document}`
export const countWords = (text: string): number => text.match(/[\p{L}\p{N}]\S*/gu)?.length ?? 0

/** To change the schema, append a step. A new database runs every step, so each must keep the options that it has now. */
export function migrationsOf(db: Database): Migration[] {
  return [
    {
      // `create` accepts an existing collection, so this step also adopts a database that has no record of migrations.
      name: 'rag: create documents and chunks',
      async run() {
        await db.collections.create('rag_documents', DOCUMENTS_V1)
        await db.collections.create('rag_chunks', CHUNKS)
      },
    },
    {
      name: 'rag: count words',
      async run({ backfill }) {
        const documents = await db.collections.create('rag_documents', DOCUMENTS)
        await backfill(documents, async ({ id }) => ({
          words: countWords((await db.keys.get(originalKey(id))) ?? ''),
        }))
      },
    },
  ]
}
