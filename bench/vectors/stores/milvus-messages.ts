/** Column-based Milvus requests over plain gRPC, for bulk work where the SDK's per-row encoding would dominate. */
import { fileURLToPath } from 'node:url'
import { type Client, credentials, makeGenericClientConstructor, type ServiceDefinition } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { packLongs } from '../../../src/milvus/packed.ts'
import { type Batch, shareOf } from '../data-set.ts'
import type { Column } from '../tenant-filters.ts'

const PROTOCOL = fileURLToPath(new URL('../../../protocols/milvus.proto', import.meta.url))
const SERVICE = 'milvus.proto.milvus.MilvusService'
const INT64 = 5
const INT32 = 4
const FLOAT_VECTOR = 101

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
  method: 'GetVersion' | 'Insert' | 'Query' | 'Search',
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
  { from, vectors, matrix }: Batch,
  columns: readonly Pick<Column, 'name' | 'of'>[] = [{ name: 'share', of: shareOf }],
): object {
  const column = (value: (row: number) => number): object => ({
    data: packLongs(BigInt64Array.from(vectors, (_, at) => BigInt(value(from + at)))),
  })
  return {
    collection_name: collection,
    num_rows: vectors.length,
    fields_data: [
      { type: INT64, field_name: 'id', scalars: { long_data: column((row) => row) } },
      ...columns.map(({ name, of }) => ({
        type: INT32,
        field_name: name,
        scalars: { int_data: column(of) },
      })),
      {
        type: FLOAT_VECTOR,
        field_name: 'vector',
        vectors: { dim: matrix.length / vectors.length, float_vector: { data: Buffer.from(matrix.buffer) } },
      },
    ],
  }
}
