/** The Milvus calls of the benchmark, on one collection of one node. The SDK would add its own retries. */
import { fileURLToPath } from 'node:url'
import { connectGrpc, type GrpcClient } from '../../src/cli-support/grpc-client.ts'
import type { Address } from '../../src/env/network.ts'
import { packLongs, packNumbers } from '../../src/milvus/packed.ts'
import type { Status } from '../../src/milvus/status.ts'

const PROTOCOL = new URL('../../protocols/milvus.proto', import.meta.url)
const DIMENSIONS = 64
const STRONG = { consistency_level: 'Strong', use_default_consistency: true }

export class VectorHost {
  readonly #client: GrpcClient

  constructor(address: Address) {
    this.#client = connectGrpc({
      address,
      file: fileURLToPath(PROTOCOL),
      name: 'milvus.proto.milvus.MilvusService',
      metadata: {},
      reconnectMs: 20,
    })
  }

  async createCollection(): Promise<void> {
    const fields = [
      { name: 'id', data_type: 'Int64', is_primary_key: true },
      { name: 'vector', data_type: 'FloatVector', type_params: pairs({ dim: DIMENSIONS }) },
    ]
    await this.#call('CreateCollection', { schema: { name: 'drill', fields }, ...STRONG })
    const extra_params = pairs({ index_type: 'AUTOINDEX', metric_type: 'L2' })
    await this.#call('CreateIndex', { field_name: 'vector', extra_params })
    await this.#call('LoadCollection', {})
  }

  /** Safe to repeat, because the rows have their own primary keys. */
  insert(ids: readonly number[]): Promise<unknown> {
    const scalars = { long_data: { data: packLongs(BigInt64Array.from(ids, BigInt)) } }
    const vectors = { dim: DIMENSIONS, float_vector: { data: randomVectors(ids.length) } }
    const fields_data = [
      { type: 'Int64', field_name: 'id', scalars },
      { type: 'FloatVector', field_name: 'vector', vectors },
    ]
    return this.#call('Insert', { fields_data, num_rows: ids.length })
  }

  search(): Promise<unknown> {
    return this.#call('Search', {
      placeholder_group: { placeholders: [{ tag: '$0', type: 'FloatVector', values: [randomVectors(1)] }] },
      search_params: pairs({ anns_field: 'vector', topk: 10 }),
      nq: 1,
      ...STRONG,
    })
  }

  close(): void {
    this.#client.close()
  }

  /** Fails as the SDK does: with the gRPC error, or with the reason in the reply's status. */
  async #call(method: string, request: object): Promise<unknown> {
    const reply = (await this.#client
      .call(method, { collection_name: 'drill', ...request })
      .catch((error: Error) => {
        throw error.cause instanceof Error ? error.cause : error
      })) as Status & { readonly status?: Status }
    const { code, reason } = reply.status ?? reply
    if (code !== 0) throw new Error(reason)
    return reply
  }
}

function pairs(values: Readonly<Record<string, string | number>>): readonly object[] {
  return Object.entries(values).map(([key, value]) => ({ key, value: String(value) }))
}

function randomVectors(count: number): Uint8Array {
  return packNumbers(Float32Array.from({ length: count * DIMENSIONS }, Math.random))
}
