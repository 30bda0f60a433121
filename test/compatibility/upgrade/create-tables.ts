/** Creates the tables of statement-tables.ts. */
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import type { Database } from '../../../src/index.ts'
import { succeeded } from '../../integration/milvus-client.ts'
import { TABLES } from './statement-tables.ts'

export async function createTables(db: Database, milvusPort: number): Promise<void> {
  const milvus = new MilvusClient({ address: `127.0.0.1:${milvusPort}` })
  try {
    for (const { name, origin, options } of TABLES)
      if (origin === 'milvus') await createWithMilvus(milvus, name)
      else await db.tables.create(name, origin === 'dynamic' ? {} : (options as object))
  } finally {
    await milvus.closeConnection()
  }
}

async function createWithMilvus(milvus: MilvusClient, name: string): Promise<void> {
  const target = { collection_name: name }
  const hasPartitionKey = name === 'partition_key'
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    { name: 'tenant', data_type: DataType.VarChar, max_length: 16, is_partition_key: hasPartitionKey },
    { name: 'n', data_type: DataType.Int32 },
    { name: 'int8', data_type: DataType.Int8, nullable: true },
    { name: 'float', data_type: DataType.Float, nullable: true },
    { name: 's', data_type: DataType.VarChar, max_length: 512, nullable: true, default_value: 'none' },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
  ]
  await succeeded(milvus.createCollection({ ...target, fields, shards_num: 3, enable_dynamic_field: true }))
  await succeeded(
    milvus.createIndex({ ...target, field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }),
  )
  await succeeded(milvus.loadCollection(target))
  if (hasPartitionKey) return
  const partition = { ...target, partition_name: 'named' }
  await succeeded(milvus.createPartition(partition))
  const data = [0, 1, 2, 3, 4, 5].map((id) => ({ id, tenant: 'a', n: id, vector: [id, 1] }))
  await succeeded(milvus.insert({ ...partition, data }))
}
