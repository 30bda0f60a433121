/**
 * Milvus' service: every method by its name, and what a client is told when one fails.
 *
 * Failure model: what is wrong with a request is in the reply, as Milvus' clients expect. Where the cluster can't answer at the
 * moment, the call itself fails as unavailable, which makes clients try again by themselves.
 */
import { timingSafeEqual } from 'node:crypto'
import type { ByteString } from '../../base/bytes.ts'
import { sha256Hex } from '../../base/checksum.ts'
import { StorageError, storageError } from '../../base/errors.ts'
import { type FailureKind, failedReply, MilvusError } from '../../milvus/status.ts'
import type { RefusalKind } from '../../vector/catalog/change.ts'
import { DEFAULT_DATABASE } from '../../vector/catalog/collections.ts'
import { ChangeRefused } from '../collections/collection-catalog.ts'
import type { Call, CollectionParts, Method } from './call.ts'
import { FailedInserts } from './failed-inserts.ts'
import { METHODS } from './method-table.ts'
import { ROOT } from './node-methods.ts'

/** Of the metadata that a client sends with each call. */
export type Metadata = (name: string) => string | undefined

export interface MilvusService {
  call(method: string, request: unknown, metadata: Metadata): Promise<unknown>
  /** As `call`, for callers in the process: rejects with the error itself instead of encoding it in the reply. */
  execute(method: string, request: unknown, metadata?: Metadata): Promise<unknown>
  /** The reply to whoever may not call anything; null: he may. */
  refuse(metadata: Metadata): object | null
}

const NOT_AUTHENTICATED = new MilvusError(
  'notAuthenticated',
  'auth check failure: give the user root and the password of the node',
)

const REFUSALS: Readonly<Record<RefusalKind, FailureKind>> = {
  databaseNotFound: 'databaseNotFound',
  databaseExists: 'parameterInvalid',
  databaseNotEmpty: 'parameterInvalid',
  collectionNotFound: 'collectionNotFound',
  collectionExists: 'parameterInvalid',
  partitionNotFound: 'partitionNotFound',
  aliasNotFound: 'aliasNotFound',
  aliasExists: 'aliasExists',
  aliasIsCollection: 'aliasIsCollection',
  indexNotFound: 'indexNotFound',
  indexExists: 'indexDuplicate',
  collectionLoaded: 'parameterInvalid',
  limitExceeded: 'tooManyCollections',
  invalid: 'parameterInvalid',
}

/** `parts`: null until the node serves. `password`: of the user root; empty: nobody is asked. It may change. */
export function createMilvusService(
  parts: () => CollectionParts | null,
  configuration: { readonly password: ByteString },
): MilvusService {
  const failedInserts = new FailedInserts()
  const execute: MilvusService['execute'] = async (name, request, metadata = () => undefined) => {
    const method = METHODS.get(name)
    if (method === undefined)
      throw new MilvusError(
        'unimplemented',
        `${name} is not supported by this server; docs/reference/milvus.md lists what is`,
      )
    const ready = parts()
    if (ready === null) throw storageError('groupUnavailable', { message: 'the node is starting' })
    const call: Call = {
      ...ready,
      database: metadata('dbname') || DEFAULT_DATABASE,
      origin: originOf(metadata),
      failedInserts,
    }
    return callTwiceIfBehind(method as Method<unknown>, call, request)
  }
  return {
    execute,
    refuse: (metadata) =>
      isRoot(configuration.password, metadata('authorization')) ? null : failedReply(NOT_AUTHENTICATED),
    call: async (name, request, metadata) => {
      try {
        return await execute(name, request, metadata)
      } catch (error) {
        return answerTo(error)
      }
    },
  }
}

/** What this node may only have missed: another one may have answered the change a moment ago. Nothing was written yet. */
const MISSED: ReadonlySet<FailureKind> = new Set([
  'collectionNotLoaded',
  'partitionNotFound',
  'partitionNotLoaded',
])

async function callTwiceIfBehind(method: Method<unknown>, call: Call, request: unknown): Promise<object> {
  const { catalog } = call
  const { version } = catalog.known
  try {
    return await method(call, request)
  } catch (error) {
    if (!(error instanceof MilvusError) || !MISSED.has(error.kind)) throw error
    const now = await catalog.read()
    if (now.version === version) throw error
    return method(call, request)
  }
}

/** Clients send their number, and when they made the request; both stay as they are in its repeats. */
function originOf(metadata: Metadata): string | null {
  const [client, time] = [metadata('identifier'), metadata('client-request-unixmsec')]
  return client === undefined || time === undefined ? null : `${client} ${time}`
}

function answerTo(error: unknown): object {
  if (error instanceof MilvusError) return failedReply(error)
  if (error instanceof ChangeRefused) return failedReply(new MilvusError(REFUSALS[error.kind], error.message))
  // The caller logs what is not a `StorageError`, and knows which of those mean: later.
  if (!(error instanceof StorageError) || error.type === 'temporary') throw error
  return failedReply(new MilvusError('internal', `${error.message} ${error.hint}`))
}

/** `authorization`: base64 of user:password. Digests have one length, and comparing them takes the same time for all. */
function isRoot(password: ByteString, authorization = ''): boolean {
  if (password === '') return true
  const given = sha256Hex(Buffer.from(authorization, 'base64'))
  const wanted = sha256Hex(Buffer.from(`${ROOT}:${password}`, 'latin1'))
  return timingSafeEqual(Buffer.from(given), Buffer.from(wanted))
}
