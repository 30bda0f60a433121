/** The tables of the application, and the migrations that bring a database of any age to their current schema. */
import type { Database, Migration } from 'holdfast'

/** Every table is sharded by owner, so one transaction can cover all rows of a user, and users spread over a cluster. */
const BY_OWNER = { id: 'string', shardBy: 'owner' } as const

const DOCUMENTS_V1 = {
  id: 'string',
  schema: { owner: 'string', name: 'string', status: 'string', chunks: 'integer', embedded: 'integer' },
  unique: [['owner', 'name']],
} as const
/** `words` is optional, because instances of the previous version write rows without it during a rolling deployment. */
const DOCUMENTS_V2 = { ...DOCUMENTS_V1, schema: { ...DOCUMENTS_V1.schema, words: 'integer?' } } as const
export const DOCUMENTS = { ...DOCUMENTS_V2, ...BY_OWNER } as const

const CHUNKS_V1 = {
  id: 'string',
  dimension: 384,
  optionalVector: true,
  analyzer: 'english',
  schema: { owner: 'string', name: 'string' },
  indexes: [['owner', 'name']],
} as const
export const CHUNKS = { ...CHUNKS_V1, ...BY_OWNER } as const

/** An original has a row of its own, because every job rewrites the row of its document. */
export const ORIGINALS = { ...BY_OWNER, schema: { owner: 'string', text: 'string' } } as const

export const EMBED_QUEUE = '{rag}:embed'

export type Tables = ReturnType<typeof tablesOf>

export function tablesOf(db: Database) {
  const tables = {
    documents: db.tables.get('rag_documents', DOCUMENTS),
    chunks: db.tables.get('rag_chunks', CHUNKS),
    originals: db.tables.get('rag_originals', ORIGINALS),
  }
  return db.tables.relate(tables, {
    documents: { original: { one: 'originals', from: ['owner', 'id'], to: ['owner', 'id'] } },
  })
}

/** The key that holds an original until the third migration. */
const originalKey = (document: string): string => `{rag}:original:${document}`
export const countWords = (text: string): number => text.match(/[\p{L}\p{N}]\S*/gu)?.length ?? 0

/** To change the schema, append a step. A new database runs every step, so each must keep the options that it has now. */
export function migrationsOf(db: Database): Migration[] {
  return [
    {
      // `create` accepts an existing collection, so this step also adopts a database that has no record of migrations.
      name: 'rag: create documents and chunks',
      async run() {
        await db.tables.create('rag_documents', DOCUMENTS_V1)
        await db.tables.create('rag_chunks', CHUNKS_V1)
      },
    },
    {
      name: 'rag: count words',
      async run({ backfill }) {
        const documents = await db.tables.create('rag_documents', DOCUMENTS_V2)
        await backfill(documents, async ({ id }) => ({
          words: countWords((await db.keys.get(originalKey(id))) ?? ''),
        }))
      },
    },
    {
      name: 'rag: shard by owner',
      async run({ transaction }) {
        const documents = await db.tables.rebuild('rag_documents', DOCUMENTS, undefined, {
          key: 'by owner',
          allowLoss: ['hashTag'],
        })
        await db.tables.rebuild('rag_chunks', CHUNKS, undefined, {
          key: 'by owner',
          allowLoss: ['hashTag'],
        })
        const originals = await db.tables.create('rag_originals', ORIGINALS)
        // A transaction covers one owner or one hash tag, so each text takes two. A repeated step skips them by their names.
        for await (const { owner, id } of documents.scan()) {
          const [key, text] = [originalKey(id), await db.keys.get(originalKey(id))]
          if (text === null) continue
          await transaction((tx) => tx.table(originals).upsert([{ owner, id, text }]), {
            name: `copy ${id}`,
            tenant: owner,
          })
          await transaction((tx) => tx.keys.delete(key), { name: `delete ${id}`, hashTag: 'rag' })
        }
      },
    },
    {
      // Deleting a document deletes its chunks and its original, and neither can be written without its document.
      name: 'rag: tie chunks and originals to their document',
      async run() {
        const toDocument = { table: 'rag_documents', onDelete: 'cascade' } as const
        const byName = ['owner', 'name']
        await db.tables.addReference('rag_chunks', { ...toDocument, from: byName, to: byName })
        await db.tables.addReference('rag_originals', { ...toDocument, from: ['owner', 'id'] })
      },
    },
  ]
}
