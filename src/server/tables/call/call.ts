/** The context of one call to the table service: its caller, and the parts of the node that it may use. */

import type { ByteString } from '../../../base/bytes.ts'
import type { CancelSignal } from '../../../base/cancellation.ts'
import type { MemoryLease } from '../../../base/memory-lease.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Latches } from '../../../env/latches.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Random } from '../../../env/random.ts'
import type { Access, Origin, Principal } from '../../../state/auth/access.ts'
import { type Rights, rightsOf } from '../../../state/auth/rights.ts'
import {
  type Database,
  databaseNamed,
  type Partition,
  partitionNamed,
  type Table,
  type Tables,
  tableNamed,
  tableWithId,
} from '../../../state/tables/catalog/tables.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { CrossSlotCalls } from '../../control/cross-slot-calls.ts'
import type { GatewaySession } from '../../routing/gateway-session.ts'
import type { TableViews } from '../../views/table-views.ts'
import type { TrackedCall } from '../activity/tracked-call.ts'
import type { NodeCatalog } from '../catalog/table-catalog.ts'
import type { ShardFeeds } from '../feeds/shard-feeds.ts'
import type { Frame, FrameReply, Sending } from '../frames/frame.ts'
import type { OutboxRelay } from '../outbox/outbox-relay.ts'
import type { EarlySequences } from '../reader/early-sequences.ts'
import type { RecentReads } from '../reader/recent-reads.ts'
import type { ShardReader } from '../reader/shard-reader.ts'
import type { ShardRouter } from '../shards/shard-router.ts'
import type { SnapshotCalls } from './snapshot-calls.ts'

/** What reading rows uses of a call. A commit queue has one for the frames whose calls are on other nodes. */
export type ReadContext = Pick<
  Call,
  'clock' | 'catalog' | 'reader' | 'lease' | 'earlySequences' | 'signal' | 'tracked' | 'detectsNewFields'
>

/** What a call uses of the node's commit queues (queue/commit-queues.ts). */
export type FrameSink = {
  readonly session: GatewaySession
  forwards(shard: ByteString): boolean
  submit(frame: Frame, context: ReadContext, sending: Sending): Promise<FrameReply>
}

export type TableParts = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly catalog: NodeCatalog
  readonly queues: FrameSink
  /** Orders the catalog changes that writes make, by table. */
  readonly catalogChanges: Latches
  readonly reader: Pick<ShardReader, 'ask' | 'askAt' | 'run' | 'nextSequence' | 'countDeleted'> & {
    /** Set if all requests to a shard see the same rows. */
    readonly isSnapshot?: true
  }
  readonly openSnapshot: ShardReader['openSnapshot']
  readonly recentReads: RecentReads
  readonly router: ShardRouter
  readonly outbox: OutboxRelay
  readonly crossSlotCalls: CrossSlotCalls
  readonly feeds: ShardFeeds
  readonly views: TableViews
  readonly snapshots: SnapshotCalls
  readonly clusterVersion: () => number
}

/** A client that sends no request ID, but whose port can tell a retry of its write from a new one. */
export type Sender = {
  /** Equal in all attempts of a request. */
  readonly identity: readonly string[]
  /** Unique among the connections of all nodes. */
  readonly connection: string
  readonly isRetry: () => Promise<boolean>
}

/** What a port knows of a call. */
export type PortContext = {
  /** For the audit log. */
  readonly origin?: Origin
  /** Aborts when the caller stops waiting. Reads are cancelled; a write that was already proposed may still be applied. */
  readonly signal?: CancelSignal | undefined
  /** Equal in all attempts of a call of the library, and never used for another. */
  readonly requestId?: string | undefined
  /** Equal in all attempts of a write. The application chooses it, so it may reuse it for other rows (request-tags.ts). */
  readonly writeId?: string | undefined
  readonly sender?: Sender | undefined
  /** The working memory of the call, which its port releases. If it is absent, the service opens a lease. */
  readonly lease?: MemoryLease | undefined
  /** The number of values in the request, for `holdValues`. */
  readonly valueCount?: number | undefined
}

export type Call = Omit<TableParts, 'catalog'> &
  PortContext & {
    /** Unless the user is an administrator, each catalog that this returns has passed the privilege check (authorize.ts). */
    readonly catalog: Pick<
      NodeCatalog,
      'known' | 'isLeaseInDoubt' | 'read' | 'readNow' | 'change' | 'allocateIds'
    >
    readonly lease: MemoryLease
    readonly access: Access
    readonly principal: Principal
    readonly origin: Origin
    /** The database to use if the request names none. */
    readonly database: string
    readonly earlySequences: EarlySequences
    readonly startedMs: number
    /** Restricts the reads of a scan to one bucket. */
    readonly shards?: readonly number[]
    /** Set for a page of a scan without a filter: the stored key that it follows, or null for the first page. */
    readonly scanAfter?: string | null
    /** While this is set, a view refuses a read with `UNKNOWN_FIELD` if it has values of a newer field than the reader knows. */
    detectsNewFields?: boolean
    /** Set if the call reads at the `Bounded` level. */
    isBounded?: boolean
    /** Set for the methods that read or write rows. */
    tracked?: TrackedCall | undefined
    /**
     * The ID of the table on which the call was authorized, or null if none had that name. Set for methods that forward
     * the table name to another component.
     */
    readonly authorizedId?: number | null
  }

/** A table or an alias. An empty `database` means that of the call. */
export type OfTable = { readonly database: string; readonly name: string }

/** The objects that a call names, on which its privilege depends. `name` is empty if it names no single table. */
export type NamedObjects = OfTable & {
  readonly names?: readonly string[] | undefined
  /** The IDs of tables, which count if the call names none. */
  readonly id?: string | undefined
  readonly ids?: readonly string[] | undefined
  readonly alias?: string | undefined
  /** The new name in a rename, or the target of a restore. */
  readonly to?: OfTable
  readonly keepsAlias?: boolean
  readonly setProperties?: readonly string[] | undefined
  readonly removedProperties?: readonly string[] | undefined
  readonly user?: string | undefined
  readonly role?: string
}

/** The signal for a read of a view. It also aborts if an administrator cancels the call. */
export function readSignal({ tracked, signal }: Pick<Call, 'tracked' | 'signal'>): CancelSignal | undefined {
  return tracked === undefined ? signal : tracked.signalFor(signal)
}

/** The caller's privileges, for methods that list only the objects that the caller may see. */
export function callerRights({ principal }: Call): Rights {
  return rightsOf(principal.permissions)
}

export function databaseOf(call: Pick<Call, 'database'>, { database }: OfTable): string {
  return database || call.database
}

/**
 * Resolves the name by a linearizable read. Another node may just have reassigned the name, and rows written
 * to its previous table would be lost (docs/internals/design/tables/table-names.md).
 */
export async function describedTable(call: Call, request: OfTable): Promise<Table> {
  const tables = await call.catalog.read()
  // The read waits for as long as this node has no quorum. If the client has meanwhile repeated a schema change through another
  // node, this attempt could undo the changes that the client has made since.
  call.signal?.throwIfAborted()
  return findTable(tables, call, request)
}

export function findTable(tables: Tables, call: Pick<Call, 'database'>, request: OfTable): Table {
  const database = databaseOf(call, request)
  const { name } = request
  requireDatabase(tables, database)
  const found = tableNamed(tables, database, name)
  if (found === null)
    throw new RequestError('collectionNotFound', { kind: 'tableNotFound', database, name, during: 'lookup' })
  return found
}

export function requireDatabase(tables: Tables, name: string): Database {
  const found = databaseNamed(tables, name)
  if (found === null) throw new RequestError('databaseNotFound', { kind: 'databaseNotFound', name })
  return found
}

export function partitionOf(table: Table, name: string): Partition {
  const found = partitionNamed(table, name)
  if (found === null)
    throw new RequestError('partitionNotFound', { kind: 'partitionNotFound', table: table.name, name })
  return found
}

export function nameOf(
  call: Call,
  request: OfTable,
): { readonly database: string; readonly collection: string } {
  return { database: databaseOf(call, request), collection: request.name }
}

/** The work of a call. `request` is the one that was authorized, in which an alias may have been resolved. */
export type Action<Request, Result> = (call: Call, request: Request) => Promise<Result>

export function newestVersion({ catalog }: Call, table: Table): Table {
  return tableWithId(catalog.known, table.id) ?? table
}
