/** All workloads of the `connect()` client. A violation during the run surfaces as an unhandled rejection. */

import type { SimNode } from '../cluster/sim-node.ts'
import type { LibraryWorkload, LibraryWorld } from './application.ts'
import { BlockingPops } from './blocking-pops.ts'
import { Counters } from './counters.ts'
import { FieldRounds } from './field-rounds.ts'
import { GracefulStops } from './graceful-stops.ts'
import { GuardedWrites } from './guarded-writes.ts'
import { IngestionWorkers } from './ingestion-workers.ts'
import { Integrity } from './integrity.ts'
import { JobWorkers } from './job-workers.ts'
import { Languages } from './languages.ts'
import { Migrations } from './migrations.ts'
import { NameChanges } from './name-changes.ts'
import { Pipelines } from './pipelines.ts'
import { Revisions } from './revisions.ts'
import { RowCallers } from './row-callers.ts'
import { ORDER_PROCEDURES, ShardedTables } from './sharded-tables.ts'
import { SignUps } from './sign-ups.ts'
import { TASK_PROCEDURES, TenantJobs } from './tenant-jobs.ts'
import { TICKET_PROCEDURES, Tickets } from './tickets.ts'
import { TRANSACTION_PROCEDURES, Transactions } from './transactions.ts'
import { Upserts } from './upserts.ts'

/** The time within which a healed cluster must end all calls and jobs. */
export const LIBRARY_VERIFY_MS = 90_000

/** The procedure module that the workloads need on every node. */
export const LIBRARY_PROCEDURES: object = {
  ...TRANSACTION_PROCEDURES,
  ...TICKET_PROCEDURES,
  ...ORDER_PROCEDURES,
  ...TASK_PROCEDURES,
}

/** The number of checked results, by workload. */
export type LibraryCounts = Readonly<Record<string, number>>

/** Slows the transactions and the integrity workload down when they share a run with the other workloads. */
const SHARED_PACE = 8

/** The workloads that also run alone, where a seed costs less. */
const FOCUSED = {
  buckets: (world: LibraryWorld) => ({
    buckets: new ShardedTables(world),
    tenantJobs: new TenantJobs(world),
  }),
  ingestion: (world: LibraryWorld) => ({ ingestion: new IngestionWorkers(world) }),
  integrity: (world: LibraryWorld) => ({ integrity: new Integrity(world) }),
  fields: (world: LibraryWorld) => ({ fields: new RowCallers(world, FieldRounds) }),
  migrations: (world: LibraryWorld) => ({ migrations: new Migrations(world) }),
  rows: (world: LibraryWorld) => ({ rows: new RowCallers(world) }),
  upserts: (world: LibraryWorld) => ({ upserts: new Upserts(world), counters: new Counters(world) }),
  transactions: (world: LibraryWorld) => ({
    transactions: new Transactions(world),
    tickets: new Tickets(world),
    signUps: new SignUps(world),
    guardedWrites: new GuardedWrites(world),
  }),
}
export type Focus = keyof typeof FOCUSED

export class LibraryClients {
  readonly #stopping = new AbortController()
  readonly #drains: GracefulStops
  readonly #stops: Promise<void>[] = []
  readonly #workloads: Readonly<Record<string, LibraryWorkload>>

  constructor(options: Omit<LibraryWorld, 'stopping'>, focus?: Focus) {
    const world = { ...options, stopping: this.#stopping.signal }
    const slower = { ...world, pace: world.pace + SHARED_PACE }
    this.#drains = new GracefulStops(world)
    this.#workloads =
      focus !== undefined
        ? { ...FOCUSED[focus](world), drains: this.#drains }
        : {
            pipelines: new Pipelines(world),
            revisions: new Revisions(world),
            pops: new BlockingPops(world),
            jobs: new JobWorkers(world),
            ingestion: new IngestionWorkers(world),
            ...(world.hasLanguages === true && { languages: new Languages(world) }),
            ...(world.hasShardedTables === true && FOCUSED.buckets(world)),
            ...(world.changesNames && { names: new NameChanges(world) }),
            ...FOCUSED.transactions(slower),
            ...FOCUSED.integrity(slower),
            counters: new Counters(world),
            drains: this.#drains,
          }
  }

  /** See `GracefulStops`. */
  stopUnderLoad(node: SimNode, stop: () => void): Promise<void> {
    const stopped = this.#drains.stopUnderLoad(node, stop)
    this.#stops.push(stopped)
    return stopped
  }

  stop(): void {
    this.#stopping.abort()
  }

  async verify(): Promise<LibraryCounts> {
    await Promise.all(this.#stops)
    const counts: Record<string, number> = {}
    for (const [name, workload] of Object.entries(this.#workloads)) counts[name] = await workload.verify()
    return counts
  }
}
