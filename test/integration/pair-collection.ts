/** A collection whose rows have two numbers, for tests of concurrent and retried writes. */
import { ConsistencyLevelEnum, DataType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { succeeded } from './milvus-client.ts'

export type Pair = { readonly id: string; readonly left: number; readonly right: number }

export async function createPairs(
  client: MilvusClient,
  collection_name: string,
  { shards = 1, autoID = false }: { readonly shards?: number; readonly autoID?: boolean } = {},
): Promise<void> {
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true, autoID },
    { name: 'left', data_type: DataType.Int32 },
    { name: 'right', data_type: DataType.Int32 },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
  ]
  await succeeded(client.createCollection({ collection_name, fields, shards_num: shards }))
  await succeeded(
    client.createIndex({ collection_name, field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }),
  )
  await succeeded(client.loadCollectionAsync({ collection_name }))
}

export function pairRow(value: number): { left: number; right: number; vector: number[] } {
  return { left: value, right: value, vector: [value, 1] }
}

/** A strong read, in key order. */
export async function readPairs(
  client: MilvusClient,
  collection_name: string,
  filter = 'id >= 0',
): Promise<readonly Pair[]> {
  const request = {
    collection_name,
    filter,
    output_fields: ['id', 'left', 'right'],
    consistency_level: ConsistencyLevelEnum.Strong,
  }
  return (await succeeded(client.query(request))).data as Pair[]
}
