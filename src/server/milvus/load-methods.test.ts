import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storageError } from '../../base/errors.ts'
import { type Collections, NO_COLLECTIONS } from '../../vector/catalog/collections.ts'
import type { Call } from './call.ts'
import { dropPartition, getLoadState } from './load-methods.ts'

test('a collection is not said to be gone while nobody can tell', async () => {
  const ask = (read: () => Promise<Collections>): Promise<object> =>
    getLoadState({ database: 'default', catalog: { read } } as unknown as Call, {
      db_name: '',
      collection_name: 'rows',
      partition_names: [],
    })
  assert.equal(((await ask(async () => NO_COLLECTIONS)) as { readonly state: number }).state, 0)
  await assert.rejects(
    ask(() => Promise.reject(storageError('groupUnavailable', {}))),
    { name: 'groupUnavailable' },
  )
})

test('a partition that is dropped is said to be, also when its shards refuse to remove the rows', async () => {
  const collections = [{ database: 'default', name: 'rows', partitions: [{ id: 3, name: 'side' }] }]
  const call = {
    database: 'default',
    catalog: { read: async () => ({ ...NO_COLLECTIONS, collections }), change: async () => NO_COLLECTIONS },
    writer: { emptyPartitions: () => Promise.reject(storageError('noLeader')) },
  } as unknown as Call
  const request = { db_name: '', collection_name: 'rows', partition_name: 'side' }
  await assert.rejects(dropPartition(call, request), /side is dropped, but its rows .*8002/)
})
