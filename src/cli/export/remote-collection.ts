/**
 * Reads a collection from a running node through the Milvus API, page by page in key order. Concurrent writes
 * may or may not be included; unchanged rows are returned exactly once.
 *
 * Failure model: an error from the node is thrown with the node's message.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { fileURLToPath } from 'node:url'
import { storageError } from '../../base/errors/errors.ts'
import type { Address } from '../../env/network.ts'
import { connectGrpc, type GrpcClient } from '../../env-node/grpc-client.ts'
import type { TlsSettings } from '../../env-node/tls-client.ts'
import type {
  CollectionSchemaMessage,
  FieldDataMessage,
  TemplateValueMessage,
} from '../../milvus/messages.ts'
import { unpackLongs } from '../../milvus/packed.ts'
import { decodeRows } from '../../milvus/rows-decoder.ts'
import { decodeSchema } from '../../milvus/schema-codec.ts'
import { RESULTS_MAX } from '../../milvus/search-request.ts'
import type { Rows } from '../../vector/column.ts'
import { rowsBytes } from '../../vector/rows-codec.ts'
import { primaryKeyOf, type Schema, storedSchema } from '../../vector/schema.ts'

const PROTOCOL = new URL('../../../protocols/milvus.proto', import.meta.url)
const FIRST_PAGE_ROWS = 100
const PAGE_BYTES = 8 * 1024 * 1024

export type RemoteOptions = {
  readonly address: Address
  /** `user:password` */
  readonly token: string | null
  readonly tls: TlsSettings | undefined
  readonly database: string
  readonly collection: string
}

export type Key = string | bigint
/** Rows in ascending key order. */
export type Page = { readonly rows: Rows; readonly firstKey: Key; readonly lastKey: Key }

export class RemoteCollection {
  readonly #client: GrpcClient
  readonly #names: { readonly db_name: string; readonly collection_name: string }

  constructor({ address, token, tls, database, collection }: RemoteOptions) {
    this.#client = connectGrpc({
      address,
      tls,
      file: fileURLToPath(PROTOCOL),
      name: 'milvus.proto.milvus.MilvusService',
      metadata: token === null ? {} : { authorization: Buffer.from(token).toString('base64') },
    })
    this.#names = { db_name: database, collection_name: collection }
  }

  async schema(): Promise<Schema> {
    const { schema } = await this.#ask<{ readonly schema: CollectionSchemaMessage }>('DescribeCollection', {})
    return storedSchema(decodeSchema(schema).schema)
  }

  async *pages(schema: Schema): AsyncGenerator<Page> {
    let limit = FIRST_PAGE_ROWS
    let after: Key | null = null
    for (;;) {
      const rows = await this.#page(schema, after, limit)
      if (rows === null) return
      const page: Page = {
        rows,
        firstKey: keyAt(schema, rows, 0),
        lastKey: keyAt(schema, rows, rows.count - 1),
      }
      yield page
      if (rows.count < limit) return
      after = page.lastKey
      limit = Math.min(RESULTS_MAX, Math.ceil(PAGE_BYTES / (rowsBytes(rows) / rows.count)))
    }
  }

  close(): void {
    this.#client.close()
  }

  /** Null after the last page. */
  async #page(schema: Schema, after: Key | null, limit: number): Promise<Rows | null> {
    const { name } = primaryKeyOf(schema)
    const value: TemplateValueMessage =
      typeof after === 'string' ? { string_val: after } : { int64_val: String(after) }
    const { fields_data } = await this.#ask<{ readonly fields_data: readonly FieldDataMessage[] }>('Query', {
      expr: after === null ? '' : `${name} > {after}`,
      expr_template_values: after === null ? {} : { after: value },
      output_fields: schema.fields.map((field) => field.name),
      query_params: [{ key: 'limit', value: String(limit) }],
    })
    const count = rowCountOf(fields_data, name)
    const rules = { autoId: 'required', isPartial: false, allowsHiddenValues: true } as const
    return count === 0 ? null : decodeRows(schema, { fields_data, num_rows: count }, rules)
  }

  async #ask<Reply>(method: string, request: object): Promise<Reply> {
    const reply = (await this.#client.call(method, { ...this.#names, ...request })) as Reply & {
      readonly status: { readonly code: number; readonly reason: string } | null
    }
    const { code = 0, reason = '' } = reply.status ?? {}
    if (code !== 0) throw storageError('requestRefused', { message: reason, hint: 'Nothing was changed.' })
    return reply
  }
}

function rowCountOf(messages: readonly FieldDataMessage[], key: string): number {
  const scalars = messages.find(({ field_name }) => field_name === key)?.scalars
  const { long_data, string_data } = scalars ?? {}
  return string_data?.data.length ?? (long_data === undefined ? 0 : unpackLongs(long_data.data).length)
}

function keyAt(schema: Schema, { columns }: Rows, row: number): Key {
  const keys = columns.get(primaryKeyOf(schema).id)
  if (keys?.kind === 'longs') return keys.values[row] as bigint
  assert(keys?.kind === 'texts', 'a primary key is a number or a text')
  return Buffer.from(keys.values.subarray(keys.offsets[row], keys.offsets[row + 1])).toString()
}
