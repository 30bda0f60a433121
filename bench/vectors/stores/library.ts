/** Holdfast's embedded library, with the collection that `create` makes. The filter column is a dynamic JSON field. */
import assert from 'node:assert/strict'
import { open } from '../../../src/index.ts'
import { LIMIT, readBatches, shareOf, uncachedFilters } from '../data-set.ts'
import { type StoreDriver, writeConcurrently } from '../store.ts'

export const library: StoreDriver = {
  build: async ({ data, directory }, timed) => {
    // Only the Milvus port reports the progress of indexing.
    const { untilIndexed } = await import('./milvus.ts')
    const db = await open({ dataDir: directory, listen: { milvus: 0 } })
    const { host, port } = db.endpoints.milvus ?? assert.fail('the Milvus port is not open')
    const items = await db.collections.create('items', { dimension: data.dimension, metric: 'L2' })
    await timed(async () => {
      await writeConcurrently(readBatches(data), ({ from, vectors }) =>
        items.insert(vectors.map((vector, at) => ({ id: from + at, vector, share: shareOf(from + at) }))),
      )
      await untilIndexed(`${host}:${port}`, data.rows)
    })
    await db.close()
  },
  open: async ({ data, directory }) => {
    const items = (await open({ dataDir: directory })).collections.get('items')
    assert.equal(await items.count(), data.rows)
    const nextFilter = uncachedFilters()
    return (ef, isFiltered) => async (vector) => {
      const options = { limit: LIMIT, ef, fields: [], ...(isFiltered ? { filter: nextFilter() } : {}) }
      return (await items.search(vector, options)).map(({ id }) => Number(id))
    }
  },
}
