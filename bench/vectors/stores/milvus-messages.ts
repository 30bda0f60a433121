/**
 * Requests of Milvus' protocol as bytes, made once and sent often: so a measurement is of the node and not of the client that
 * makes them.
 */

import { fileURLToPath } from 'node:url'
import { type Client, credentials, makeGenericClientConstructor, type ServiceDefinition } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { packLongs } from '../../../src/milvus/packed.ts'
import { DIMENSION } from '../../../test/real-data/fashion-mnist.ts'
import { type DataSet, LIMIT, type RowFilter, shareOf } from '../data-set.ts'

const PROTOCOL = fileURLToPath(new URL('../../../protocols/milvus.proto', import.meta.url))
const SERVICE = 'milvus.proto.milvus.MilvusService'
const INT64 = 5
const INT32 = 4
const FLOAT_VECTOR = 101
const EXPRESSION = 1

const service = loadSync(PROTOCOL, { keepCase: true, longs: String, defaults: true })[
  SERVICE
] as ServiceDefinition

type Method = {
  readonly path: string
  readonly requestSerialize: (request: object) => Buffer
  readonly responseDeserialize: (bytes: Buffer) => unknown
}

/** Each has a connection of its own. */
export function connectPlainly(address: string): Client {
  const Connection = makeGenericClientConstructor(service, SERVICE)
  return new Connection(address, credentials.createInsecure(), {
    'grpc.max_send_message_length': -1,
    'grpc.use_local_subchannel_pool': 1,
  })
}

export function encode(method: 'Insert' | 'Query' | 'Search', request: object): Buffer {
  return (service[method] as unknown as Method).requestSerialize(request)
}

/** The decoded reply to bytes that `encode` made. */
export function send<Reply>(
  client: Client,
  method: 'Insert' | 'Query' | 'Search',
  request: Buffer,
): Promise<Reply> {
  const { path, responseDeserialize } = service[method] as unknown as Method
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      path,
      (bytes: Buffer) => bytes,
      (bytes) => responseDeserialize(bytes) as Reply,
      request,
      (error, reply) => {
        if (error === null && reply !== undefined) resolve(reply)
        else reject(error ?? new Error(`${method} was answered with nothing`))
      },
    )
  })
}

export function insertRequest(
  collection: string,
  { stored, classes }: DataSet,
  from: number,
  count: number,
): object {
  const numbers = (value: (row: number) => number): BigInt64Array =>
    BigInt64Array.from({ length: count }, (_, at) => BigInt(value(from + at)))
  const vectors = stored.subarray(from * DIMENSION, (from + count) * DIMENSION)
  const bytes = Buffer.from(vectors.buffer, vectors.byteOffset, vectors.byteLength)
  return {
    collection_name: collection,
    num_rows: count,
    fields_data: [
      { type: INT64, field_name: 'id', scalars: { long_data: { data: packLongs(numbers((row) => row)) } } },
      { type: INT32, field_name: 'share', scalars: { int_data: { data: packLongs(numbers(shareOf)) } } },
      {
        type: INT32,
        field_name: 'class',
        scalars: { int_data: { data: packLongs(numbers((row) => classes[row] as number)) } },
      },
      {
        type: FLOAT_VECTOR,
        field_name: 'picture',
        vectors: { dim: DIMENSION, float_vector: { data: bytes } },
      },
    ],
  }
}

export function searchRequest(
  collection: string,
  vector: Float32Array,
  effort: number,
  filter: RowFilter | null,
): object {
  const bytes = Buffer.from(vector.buffer, vector.byteOffset, vector.byteLength)
  return {
    collection_name: collection,
    dsl: expressionOf(filter),
    dsl_type: EXPRESSION,
    nq: 1,
    use_default_consistency: true,
    placeholder_group: { placeholders: [{ tag: '$0', type: FLOAT_VECTOR, values: [bytes] }] },
    search_params: [
      { key: 'anns_field', value: 'picture' },
      { key: 'topk', value: String(LIMIT) },
      { key: 'params', value: JSON.stringify({ ef: effort }) },
    ],
  }
}

export function expressionOf(filter: RowFilter | null): string {
  if (filter === null) return ''
  return filter.column === 'share' ? `share < ${filter.below}` : `class == ${filter.is}`
}
