/** Holdfast's own API, embedded and remote. The embedded table has no schema, unless the data set has tenants. */

import assert from 'node:assert/strict'
import { and, gte, lt } from '../../../src/api/operators.ts'
import { connect, type Database, open } from '../../../src/index.ts'
import { type DataSet, LIMIT, readBatches, type Scope, uncachedFilters } from '../data-set.ts'
import { type Configure, type StoreDriver, writeConcurrently } from '../store.ts'
import { columnsOf, conditionOf, type TenantFilter, valuesOf } from '../tenant-filters.ts'

export const library: StoreDriver = {
  build: async ({ data, directory }, timed) => {
    // Only the Milvus port reports the progress of indexing.
    const { untilIndexed } = await import('./milvus.ts')
    const db = await open({ dataDir: directory, listen: { milvus: 0 } })
    const { host, port } = db.endpoints.milvus ?? assert.fail('the Milvus port is not open')
    const columns = columnsOf(data)
    const declared = {
      schema: Object.fromEntries(columns.map(({ name }) => [name, 'integer' as const])),
      indexes: columns.filter(({ isIndexed }) => isIndexed).map(({ name }) => name),
    }
    const options = { dimension: data.dimension, metric: 'L2' } as const
    if (data.hasTenants === true) await db.tables.create('items', { ...options, ...declared })
    else await db.tables.create('items', options)
    const items = db.tables.get('items')
    await timed(async () => {
      await writeConcurrently(readBatches(data), ({ from, vectors }) =>
        items.insert(
          vectors.map((vector, at) => ({ id: from + at, vector, ...valuesOf(columns, from + at) })),
        ),
      )
      await untilIndexed(`${host}:${port}`, data.rows)
    })
    await db.close()
  },
  open: async ({ data, directory }) => searchesOf(await open({ dataDir: directory }), data),
}

/** All clients share one connection, as the tasks of an application do. */
export const remote: StoreDriver = {
  build: () => assert.fail('connect() searches the collection that the gRPC driver has built'),
  open: async ({ data, redisAddress }) => searchesOf(await connect(`holdfast://${redisAddress}`), data),
}

async function searchesOf(db: Database, { rows }: DataSet): Promise<Configure> {
  const items = db.tables.get('items')
  assert.equal(await items.count(), rows)
  const nextFilter = uncachedFilters()
  const choiceOf = (scope: Scope | TenantFilter, number: number): object => {
    if (typeof scope === 'string') return scope === 'all' ? {} : { filter: nextFilter(scope) }
    const { field, from, to } = conditionOf(scope, number)
    return { where: { [field]: to === null ? from : and(gte(from), lt(to)) } }
  }
  return (ef, scope) => async (vector, _client, number) => {
    const options = {
      limit: LIMIT,
      fields: [],
      ...(ef === null ? {} : { ef }),
      ...choiceOf(scope, number),
    }
    return (await items.search(vector, options)).map(({ id }) => Number(id))
  }
}
