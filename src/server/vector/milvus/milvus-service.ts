/**
 * The Milvus service: dispatches calls by method name and maps their errors.
 *
 * Failure model: an invalid request is reported in the reply, as Milvus' clients expect. If the cluster is
 * unavailable and nothing was written, the call itself fails, which makes clients retry. Clients retry nearly
 * every failed call, so a write that may have been applied always reports its error in the reply.
 */
import type { Access, Login, Origin, Principal } from '../../../auth/access.ts'
import { AccessRefused } from '../../../auth/edits.ts'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { refuseFields } from '../../../milvus/request-fields.ts'
import { type FailureKind, failedReply, MilvusError, PermissionDenied } from '../../../milvus/status.ts'
import type { RefusalKind } from '../../../vector/catalog/change.ts'
import { DEFAULT_DATABASE } from '../../../vector/catalog/collections.ts'
import type { Schema } from '../../../vector/schema.ts'
import { ChangeRefused } from '../collections/collection-catalog.ts'
import { findPrepared, prepareAndRun, runPrepared, type SearchSource } from '../search/prepared-searches.ts'
import type { Found } from '../search/run-search.ts'
import { type CommitRequest, type CommitResult, commitAtomically } from './atomic-commit.ts'
import {
  type Call,
  type CallContext,
  type CollectionParts,
  describedCollection,
  type Metadata,
  type Method,
  type OfCollection,
} from './call.ts'
import { EarlySequences } from './early-sequences.ts'
import { METHODS } from './method-table.ts'
import { auditCall } from './rbac/audit-calls.ts'
import { authorized, logIn } from './rbac/authorize.ts'
import { EXTENSION_METHODS } from './row-ids.ts'
import { searchIfPrepared } from './search-methods.ts'

export interface MilvusService {
  /** Authenticates and authorizes the caller. Rejects with `PermissionDenied`, or, if cancelled, with the reason of the signal. */
  call(method: string, request: unknown, metadata: Metadata, context?: CallContext): Promise<unknown>
  /** As `call`, for a caller that is already authenticated: rejects with the error itself instead of encoding it in the reply. */
  execute(method: string, request: unknown, metadata?: Metadata, context?: CallerContext): Promise<unknown>
  /** The schema of a collection, by a linearizable read, if the caller may call `method` on that collection. */
  schemaOf(method: string, collection: string, metadata: Metadata, context: CallerContext): Promise<Schema>
  /** A strong search without Milvus messages, with the privilege check of Search. Rejects as `execute` does. */
  search(source: SearchSource, context: CallerContext): Promise<Found>
  /** An atomic commit, with the privilege checks of its row changes. Rejects as `execute` does. */
  commit(request: CommitRequest, metadata?: Metadata, context?: CallerContext): Promise<CommitResult>
  /** Returns the reply for a call that shutdown interrupts, or null if the call may fail with a retryable error instead. */
  interrupt(method: string): object | null
  /**
   * Authenticates a client before its request is read. Returns the error reply if the credentials are wrong, and otherwise
   * null.
   */
  refuse(metadata: Metadata, address: string): object | null | Promise<object | null>
}

/** Without a principal, the caller is in the process and acts as root. */
export type CallerContext = CallContext & { readonly principal?: Principal }

/** Called when each RPC starts. */
export type CallObserver = (method: string, outcome: Promise<unknown>, signal?: AbortSignal) => void

const NOT_AUTHENTICATED = new MilvusError(
  'notAuthenticated',
  'auth check failure: wrong user name or password; the user root has the password of the node',
)

const NO_METADATA: Metadata = () => undefined

const ROW_WRITES: ReadonlySet<string> = new Set([
  'Insert',
  'Upsert',
  'UpdateRows',
  'Delete',
  'TruncateCollection',
])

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
  snapshotNotFound: 'snapshotNotFound',
  snapshotPinned: 'snapshotPinned',
  limitExceeded: 'tooManyCollections',
  invalid: 'parameterInvalid',
}

/** `parts` returns null until the node is ready to serve requests. */
export function createMilvusService(
  parts: () => CollectionParts | null,
  access: Access,
  observe: CallObserver = () => {},
): MilvusService {
  const readyParts = (): CollectionParts => {
    const ready = parts()
    if (ready === null) throw storageError('groupUnavailable', { message: 'the node is starting' })
    return ready
  }
  const callOf = (metadata: Metadata, context: CallerContext): Call =>
    createCall(readyParts(), access, context.principal ?? access.system, metadata, context)
  const executeAs = (
    principal: Principal,
    name: string,
    request: unknown,
    metadata: Metadata,
    context: CallContext,
  ): Promise<object> => {
    const method = methodNamed(name)
    refuseFields(`${name}Request`, request)
    context.signal?.throwIfAborted()
    const call = createCall(readyParts(), access, principal, metadata, context)
    const run = (): Promise<object> => callAuthorized(name, method, call, request)
    const outcome = name === 'Search' ? searchIfPrepared(call, request as never, run) : run()
    observe(name, outcome, context.signal)
    auditCall(call, name, request, outcome)
    return outcome
  }
  return {
    execute: async (name, request, metadata = NO_METADATA, context = {}) =>
      executeAs(context.principal ?? access.system, name, request, metadata, context),
    schemaOf: async (name, collection_name, metadata, context) => {
      const call = callOf(metadata, context)
      const read = call.principal.permissions.isAdmin ? readSchema : authorized(name, readSchema)
      return (await read(call, { db_name: '', collection_name })) as Schema
    },
    search: async (source, context) => {
      const call = callOf(NO_METADATA, context)
      const outcome = searchFrom(call, source)
      observe('Search', outcome, context.signal)
      return outcome
    },
    commit: async (request, metadata = NO_METADATA, context = {}) => {
      const call = callOf(metadata, context)
      const outcome = commitAtomically(call, request)
      observe('Commit', outcome, context.signal)
      return outcome
    },
    refuse: (metadata, address) => {
      const login = logIn(access, metadata('authorization'), originOf(address))
      return login instanceof Promise ? login.then(refusalOf) : refusalOf(login)
    },
    interrupt: (name) => (ROW_WRITES.has(name) ? unknownOutcome('the node is shutting down') : null),
    call: async (name, request, metadata, context = {}) => {
      try {
        const login = logIn(access, metadata('authorization'), originOf(context.address))
        const principal = principalOf(login instanceof Promise ? await login : login)
        if (principal instanceof MilvusError) throw principal
        return await executeAs(principal, name, request, metadata, context)
      } catch (error) {
        if (context.signal?.aborted === true && error === context.signal.reason) throw error
        if (!ROW_WRITES.has(name) || isExpected(error)) return answerTo(error)
        parts()?.logger.error('a write failed unexpectedly', { method: name, error })
        return unknownOutcome('an internal error occurred, which the node has logged')
      }
    },
  }
}

function methodNamed(name: string): Method<unknown> {
  const method = METHODS.get(name) ?? EXTENSION_METHODS.get(name)
  if (method !== undefined) return method as Method<unknown>
  throw new MilvusError(
    'unimplemented',
    `${name} is not supported by this server; see docs/reference/milvus.md`,
  )
}

async function searchFrom(call: Call, source: SearchSource): Promise<Found> {
  const prepared = findPrepared(call, source)
  const found = prepared === undefined ? null : await runPrepared(call, prepared, source.inputs)
  if (found !== null) return found
  const named = { db_name: source.database, collection_name: source.collection }
  const prepare: Method<unknown> = async (checked) => {
    const collection = await describedCollection(checked, named)
    return prepareAndRun(checked, source, collection, source.plan(collection))
  }
  // Discard the prefetched sequence numbers, which were requested under the previous version of the catalog.
  call.earlySequences.discard()
  return (await callAuthorized('Search', prepare, call, named)) as Found
}

const readSchema: Method<unknown> = async (call, request) =>
  (await describedCollection(call, request as OfCollection)).schema

/** Lists every field, because adding fields to a spread object takes V8's slow path. */
function createCall(
  parts: CollectionParts,
  access: Access,
  principal: Principal,
  metadata: Metadata,
  { address, origin, signal, stream }: CallContext,
): Call {
  return {
    clock: parts.clock,
    random: parts.random,
    logger: parts.logger,
    catalog: parts.catalog,
    writer: parts.writer,
    reader: parts.reader,
    router: parts.router,
    feeds: parts.feeds,
    views: parts.views,
    snapshots: parts.snapshots,
    clusterVersion: parts.clusterVersion,
    database: metadata('dbname') || DEFAULT_DATABASE,
    metadata,
    access,
    principal,
    origin: origin ?? originOf(address),
    address,
    signal,
    stream,
    earlySequences: new EarlySequences(),
  }
}

function originOf(address = ''): Origin {
  return { protocol: 'milvus', address }
}

/**
 * Returns the authenticated principal, or the error to send in the reply. Throws a temporary error if the node cannot check
 * credentials now.
 */
function principalOf(login: Login): Principal | MilvusError {
  if (login.kind === 'denied') return NOT_AUTHENTICATED
  if (login.kind === 'unavailable') {
    const { error } = login
    if (error.type === 'temporary') throw error
    const kind = error.name === 'tooManyLogins' ? 'rateLimit' : 'internal'
    return new MilvusError(kind, `${error.code} ${error.name}: ${error.message}. ${error.hint}`)
  }
  if (login.principal.status === 'suspended') throw storageError('usersUnavailable')
  return login.principal.status === 'active' ? login.principal : NOT_AUTHENTICATED
}

function refusalOf(login: Login): object | null {
  const principal = principalOf(login)
  return principal instanceof MilvusError ? failedReply(principal) : null
}

/**
 * Errors that a stale local catalog can cause just after a change through another node. They occur before anything is
 * written.
 */
const MISSED: ReadonlySet<FailureKind> = new Set([
  'collectionNotLoaded',
  'partitionNotFound',
  'partitionNotLoaded',
])

/** Calls the method once more if it failed only because this node's catalog was stale. */
async function callAuthorized(
  name: string,
  unchecked: Method<unknown>,
  call: Call,
  request: unknown,
): Promise<object> {
  const method = call.principal.permissions.isAdmin ? unchecked : authorized(name, unchecked)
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

function isExpected(error: unknown): boolean {
  return [MilvusError, ChangeRefused, StorageError, PermissionDenied].some((type) => error instanceof type)
}

function unknownOutcome(reason: string): object {
  return answerTo(
    storageError('outcomeUnknown', { message: `the write may or may not have been applied: ${reason}.` }),
  )
}

function answerTo(error: unknown): object {
  if (error instanceof MilvusError) return failedReply(error)
  if (error instanceof ChangeRefused) return failedReply(new MilvusError(REFUSALS[error.kind], error.message))
  if (error instanceof AccessRefused)
    return failedReply(
      new MilvusError(error.kind === 'builtIn' ? 'notPermitted' : 'parameterInvalid', error.message),
    )
  // The transport reports denials, logs unexpected errors, and reports temporary ones as UNAVAILABLE.
  if (!(error instanceof StorageError)) throw error
  if (error.type === 'temporary' && error.name !== 'partlyWritten') throw error
  return failedReply(
    new MilvusError('internal', `${error.code} ${error.name}: ${error.message} ${error.hint}`),
  )
}
