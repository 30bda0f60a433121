/**
 * Calls the node's Milvus methods without a socket. Requests pass through the protocol's codec, which fills in
 * defaults, so the methods see exactly what a gRPC client would send. Searches and updates are built complete and skip the codec.
 */
import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'
import type { ServiceDefinition } from '@grpc/proto-loader'
import { bytesToBuffer } from '../../base/bytes.ts'
import { StorageError } from '../../base/errors/errors.ts'
import type { CollectionSchemaMessage, KeyValue } from '../../milvus/messages.ts'
import type { CommitRequest, CommitResult } from '../../server/vector/milvus/atomic-commit.ts'
import type { MilvusService } from '../../server/vector/milvus/milvus-service.ts'
import { REQUEST_ID_HEADER } from '../../server/vector/milvus/request-tags.ts'
import type { SearchSource } from '../../server/vector/search/prepared-searches.ts'
import type { Found } from '../../server/vector/search/run-search.ts'
import type { Schema } from '../../vector/schema.ts'
import { invalidArgument } from '../arguments.ts'
import type { AuthenticatedCall } from './call-options.ts'
import type { RequestWindow } from './request-window.ts'

const PROTOCOL = new URL('../../../protocols/milvus.proto', import.meta.url)
const READS_ROWS: ReadonlySet<string> = new Set(['Query', 'Search', 'HybridSearch', 'Delete'])
/**
 * The maximum number of attempts while a collection loads. The node waits 10 s per attempt, and then expects its client to
 * retry.
 */
const LOAD_ATTEMPTS_MAX = 30

/** Calls Milvus methods in process. Every variant rejects with the error that the method threw. */
export type MilvusCaller = {
  <Reply = unknown>(method: string, collection: string, request?: object): Promise<Reply>
  readonly search: (source: Omit<SearchSource, 'database'>) => Promise<Found>
  /** Calls a method without the codec, so `build` must return a request with every field that the method reads. */
  readonly direct: <Reply>(
    method: string,
    collection: string,
    build: (schema: Schema) => object,
  ) => Promise<Reply>
  /** Returns the collection's schema. The caller needs the privilege that `method` requires on the collection. */
  readonly schemaOf: (method: string, collection: string) => Promise<Schema>
  readonly commit: (request: CommitRequest) => Promise<CommitResult>
}

let loading: Promise<ServiceDefinition> | undefined

/**
 * `methods` lists the Milvus methods that the operation declares in table.ts. Any other is rejected, because the privilege
 * reference is generated from those declarations.
 */
export function createMilvusCaller(
  service: MilvusService,
  { principal, origin, database, requestId, signal }: AuthenticatedCall,
  admit: RequestWindow,
  methods: readonly string[],
): MilvusCaller {
  const context = { principal, origin, signal }
  const metadata = (name: string): string | undefined => {
    if (name === 'dbname') return database
    if (name !== REQUEST_ID_HEADER || requestId === null) return undefined
    return `${bytesToBuffer(requestId.id).toString('hex')}:${requestId.sequence}`
  }
  const checkMethod = (method: string): void => {
    if (!methods.includes(method))
      throw invalidArgument(`the operation does not declare the method ${method} in the table of operations`)
  }
  const call = async <Reply>(method: string, collection: string, request: object = {}): Promise<Reply> => {
    checkMethod(method)
    checkName(collection)
    loading ??= loadProtocol()
    const codec = (await loading)[method] ?? assert.fail(`the protocol has no method ${method}`)
    const bytes = codec.requestSerialize({ collection_name: collection, ...request })
    const execute = async (): Promise<Reply> =>
      (await service.execute(method, codec.requestDeserialize(bytes), metadata, context)) as Reply
    return admit(bytes.length, READS_ROWS.has(method) ? () => retryWhileLoading(execute) : execute)
  }
  const search: MilvusCaller['search'] = ({ collection, key, plan, inputs }) => {
    checkMethod('Search')
    checkName(collection)
    const source = { database, collection, key, plan, inputs }
    return admit(0, () => retryWhileLoading(() => service.search(source, context)))
  }
  const schemaOf: MilvusCaller['schemaOf'] = (method, collection) => {
    checkMethod(method)
    checkName(collection)
    return service.schemaOf(method, collection, metadata, context)
  }
  const commit: MilvusCaller['commit'] = (request) => {
    for (const { method, request: change } of request.rows) {
      checkMethod(method)
      checkName(change.collection_name)
    }
    const execute = (): Promise<CommitResult> => service.commit(request, metadata, context)
    // Bypass the window: later commits could fill it while they wait for this one.
    if (request.position !== undefined) return execute()
    const readsRows = request.rows.some(({ method }) => READS_ROWS.has(method))
    const bytes = sizeOf([request.commands.map(({ args }) => args), request.rows])
    return admit(bytes, readsRows ? () => retryWhileLoading(execute) : execute)
  }
  const direct = <Reply>(
    method: string,
    collection: string,
    build: (schema: Schema) => object,
  ): Promise<Reply> =>
    admit(0, async () => {
      const request = build(await schemaOf(method, collection))
      return (await retryWhileLoading(() => service.execute(method, request, metadata, context))) as Reply
    })
  return Object.assign(call, { search, direct, schemaOf, commit })
}

/** The bytes of the strings and buffers in a request. */
function sizeOf(value: unknown): number {
  if (typeof value === 'string') return value.length
  if (ArrayBuffer.isView(value)) return value.byteLength
  if (typeof value !== 'object' || value === null) return 0
  return Object.values(value).reduce<number>((sum, item) => sum + sizeOf(item), 0)
}

function checkName(collection: unknown): void {
  if (typeof collection !== 'string') throw invalidArgument('a collection name must be a string')
}

/** Retries on `groupUnavailable`, which is safe because that error guarantees that nothing was written. */
async function retryWhileLoading<Reply>(execute: () => Promise<Reply>): Promise<Reply> {
  for (let attempt = 1; attempt < LOAD_ATTEMPTS_MAX; attempt++) {
    try {
      return await execute()
    } catch (error) {
      if (!(error instanceof StorageError && error.name === 'groupUnavailable')) throw error
    }
  }
  return execute()
}

export async function describeSchema(call: MilvusCaller, name: string): Promise<CollectionSchemaMessage> {
  return (await call<{ schema: CollectionSchemaMessage }>('DescribeCollection', name)).schema
}

/** The protocol's key-value list, without the undefined values. */
export function parameters(values: Readonly<Record<string, string | number | undefined>>): KeyValue[] {
  const pairs: KeyValue[] = []
  for (const [key, value] of Object.entries<unknown>(values)) {
    if (typeof value === 'object' && value !== null) throw invalidArgument(`${key} must not be an object`)
    if (value !== undefined) pairs.push({ key, value: String(value as string | number) })
  }
  return pairs
}

async function loadProtocol(): Promise<ServiceDefinition> {
  const { loadSync } = await import('@grpc/proto-loader')
  const definitions = loadSync(fileURLToPath(PROTOCOL), { keepCase: true, longs: String, defaults: true })
  return definitions['milvus.proto.milvus.MilvusService'] as ServiceDefinition
}
