/**
 * The body of `/dashboard/state`: everything that the page shows. It is private to one release, because a node serves both
 * the page and the data. Times are in milliseconds since 1970.
 */

export type DashboardState = {
  readonly timeMs: number
  readonly servedBy: string
  /** The node runs inside an application, and can have no peers. */
  readonly isEmbedded: boolean
  readonly clusterId: string | null
  readonly clusterVersion: number
  /** `unavailable`: some group has no known leader. */
  readonly health: 'healthy' | 'degraded' | 'unavailable'
  readonly problems: readonly Problem[]
  readonly alerts: readonly AlertView[]
  readonly nodes: readonly NodeView[]
  readonly groups: readonly GroupView[]
  readonly moves: readonly MoveView[]
  readonly balancing: BalancingView | null
  readonly replicaMoves: readonly ReplicaMoveView[]
  readonly recoveries: readonly RecoveryView[]
  /** Nodes and groups that are being added or removed. */
  readonly changes: readonly string[]
  readonly collections: Listing<TableView>
  readonly queues: readonly QueueView[]
  /** False while the node searches for queues, or cannot read one that it has found. */
  readonly hasAllQueues: boolean
  readonly activity: ActivityView
  readonly snapshots: Listing<SnapshotView>
  readonly jobs: Listing<JobView>
  readonly backups: readonly BackupView[]
  /** Upper bounds of the latency buckets; one more bucket has no bound. */
  readonly latencyBoundsMs: readonly number[]
}

/** The newest items of a list that may be longer. */
export type Listing<Item> = { readonly total: number; readonly items: readonly Item[] }

export type Problem = {
  readonly severity: 'critical' | 'warning'
  readonly about: string
  readonly what: string
  readonly action: string
}

/** `since` is in ISO 8601. */
export type AlertView = Problem & { readonly name: string; readonly since: string }

export type Workload = 'keyReads' | 'keyWrites' | 'vectorReads' | 'vectorWrites'

/** For each workload, the number of requests since the node started that took at most each latency bound. */
export type Traffic = Readonly<Record<Workload, readonly number[]>>

export type NodeView = {
  readonly id: string
  readonly state: string
  readonly roles: readonly string[]
  readonly isGatewayOnly: boolean
  readonly zone: string | null
  readonly redis: string | null
  readonly http: string | null
  /** The round-trip time from the node that serves the page. */
  readonly roundTripMs: number | null
  /** Null if the node did not report. */
  readonly details: NodeDetails | null
}

export type NodeDetails = {
  readonly version: string
  readonly uptimeMs: number
  readonly connections: number
  readonly memoryBytes: number | null
  readonly availableBytes: number
  readonly totalBytes: number
  readonly syncMs: number | null
  /** The largest number of committed but unapplied entries among the node's replicas. */
  readonly applyLag: number
  readonly traffic: Traffic
}

export type GroupView = {
  readonly id: number
  readonly leader: string | null
  /** Null if no replica reported. */
  readonly term: number | null
  readonly commit: number | null
  readonly keys: number | null
  readonly slots: readonly (readonly [number, number])[]
  readonly buckets?: readonly number[]
  readonly replicas: readonly {
    readonly node: string
    readonly isLearner: boolean
    readonly lag: number | null
  }[]
}

export type MoveView = {
  readonly id: number
  readonly first: number
  readonly last: number
  /** Absent for a move of key slots. */
  readonly bucket?: number
  readonly from: number
  readonly to: number
  readonly isCancelled: boolean
  /** Null while the move is queued. */
  readonly progress: {
    readonly copiedBytes: number
    readonly stalledMs: number
    readonly views?: object
  } | null
}

export type BalancingView = {
  readonly state: 'balanced' | 'moving' | 'waiting' | 'paused' | 'off' | 'unknown'
  readonly detail: string | null
  readonly mode: string
  /** `rebuildInMs` is null if the node holds no replicas or they are not rebuilt automatically. */
  readonly unreachable: readonly {
    readonly nodeId: string
    readonly forMs: number
    readonly replicas: number
    readonly rebuildInMs: number | null
  }[]
}

export type ReplicaMoveView = {
  readonly group: number
  readonly from: string | null
  readonly to: string
  /** Null unless a snapshot is in transfer. */
  readonly snapshotBytes: number | null
  readonly stalledMs: number
  readonly views?: object
}

export type RecoveryView = {
  readonly group: number
  readonly node: string
  readonly source: string | null
  readonly phase: string
  readonly doneBytes: number
  readonly remainingBytes: number | null
  readonly bytesPerSecond: number | null
  readonly remainingMs: number | null
  /** Why the recovery cannot finish; null while it makes progress. */
  readonly obstacle: string | null
}

export type TableView = {
  readonly id: number
  readonly database: string
  readonly name: string
  readonly description: string
  readonly isLoaded: boolean
  /** Null if the table is not loaded or has not been counted yet. */
  readonly rows: number | null
  readonly shards: number
  readonly vectorFields: readonly string[]
}

export type QueueView = {
  /** The key as the data browser displays it. */
  readonly name: string
  readonly db: number
  /** Present if the queue cannot be read at present: the age of these counts. */
  readonly staleMs?: number
  readonly limits?: string
  readonly paused?: boolean
  readonly schedules?: readonly ScheduleView[]
} & Readonly<Record<'waiting' | 'delayed' | 'active' | 'failed' | 'completed' | 'oldestWaitingMs', number>>

export type ScheduleView = {
  readonly name: string
  readonly cron: string
  readonly timeZone: string
  readonly nextMs: number
  /** The error of the latest run, if it has failed or is being retried. */
  readonly error: string | null
}

export type SnapshotView = {
  readonly id: number
  readonly name: string
  readonly description: string
  readonly collection: string
  readonly state: string
  readonly progress: number
  readonly problem: string
  readonly createdMs: number
  readonly storedBytes: number | null
}

export type JobView = {
  readonly id: number
  readonly source: string
  readonly target: string
  readonly state: string
  readonly progress: number
  readonly reason: string
  readonly elapsedMs: number
}

export type BackupView = {
  readonly node: string
  /** `written` records a past run, and does not say that the backup still exists. */
  readonly state:
    | 'running'
    | 'failed'
    | 'written'
    | 'scheduled'
    | 'archiving'
    | 'lagging'
    | 'sound'
    | 'unverified'
    | 'unknown'
    | 'overdue'
    | 'damaged'
    | 'lost'
  readonly location: string
  /** A label precedes the age, as in "Backup taken 5 min ago". */
  readonly times: readonly { readonly label: string; readonly timeMs: number }[]
  readonly storedBytes: number | null
  readonly detail: string
}

/** The row calls of all nodes: the oldest that are running, and the costliest of the last minute. */
export type ActivityView = {
  readonly running: readonly RunningCall[]
  readonly queries: readonly QueryTotals[]
  readonly buckets: readonly BucketLoad[]
  /** The nodes that did not report. */
  readonly missingNodes: readonly string[]
}

/** `node` is the gateway that received the calls. */
type OfTable = { readonly node: string; readonly database: string; readonly table: string }
/** `user` and `client` are empty if the reader may not see them. In totals, they are those of the slowest call. */
export type QueryView = OfTable & Readonly<Record<'operation' | 'shape' | 'user' | 'client', string>>
export type RunningCall = QueryView & { readonly id: string; readonly ageMs: number }
export type BucketLoad = OfTable & Readonly<Record<'bucket' | 'calls' | 'totalMs', number>>
type QueryCounter = 'calls' | 'rowsExamined' | 'rowsReturned' | 'conflicts' | 'abandoned' | 'slow'
/** `index` has the fields of a missing index that would help. */
export type QueryTotals = QueryView &
  Readonly<Record<QueryCounter | 'totalMs' | 'maxMs', number>> & { readonly index: readonly string[] }
