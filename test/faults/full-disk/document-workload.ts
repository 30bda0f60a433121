/** Rows with long values, whose files share the disk with the stored rows. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { connect, type Database, HoldfastError, type TypedCollection } from '../../../src/index.ts'
import type { Deletion, Workload } from './workload.ts'

const ITEM_BYTES = 256 * 1024
const OPTIONS = { schema: { data: 'bytes' } } as const

function rowOf(id: number) {
  return {
    id,
    data: new Uint8Array(createHash('shake128', { outputLength: ITEM_BYTES }).update(`${id}`).digest()),
  }
}

export function createDocumentWorkload(): Workload {
  let db: Database | undefined
  let rows: TypedCollection<typeof OPTIONS>
  const everyNth = (step: number): Deletion => ({
    name: `delete 1 of ${step} rows`,
    async run(items) {
      await rows.delete(items.filter((_, at) => at % step === 0))
      return items.filter((_, at) => at % step !== 0)
    },
  })
  return {
    itemBytes: ITEM_BYTES,
    deletions: [2, 3, 1].map(everyNth),
    async connect({ endpoints: { redis } }) {
      await db?.close()
      db = await connect(`holdfast://${redis.host}:${redis.port}`)
      rows = await db.tables.create('documents', OPTIONS)
    },
    async write(item) {
      await rows.upsert([rowOf(item)]).catch((cause: unknown) => {
        throw cause instanceof HoldfastError ? new Error(`${cause.code}: ${cause.message}`, { cause }) : cause
      })
    },
    async verify(items) {
      assert.equal(await rows.count(), items.length)
      for (const item of items) assert.deepEqual(await rows.get([item]), [rowOf(item)])
    },
    async remove(item) {
      await rows.delete([item])
    },
    close: async () => db?.close(),
  }
}
