/**
 * Jobs that each write one row of a sharded table and then complete, and the check that a restore of them is a consistent cut.
 * All times are the scheduler's, which no node can read.
 */

import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { stopAndCheckOutbox } from '../checkers/outbox-records.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { Application, failureOf } from '../library/application.ts'
import { addTask, checkTasks, startTaskWorker } from '../library/tenant-jobs.ts'

export const TABLE = 'results'
const OPTIONS = { shardBy: 'tenant', schema: { tenant: 'string' } } as const
const QUEUE = 'work'
const LEASE_MS = 600
/** High enough that writes to a slow group do not hold up the writes to the other groups. */
const CONCURRENCY = 16
const JOBS_PER_TASK = 4
const ROWS_MAX = 16_000

/** An application whose connections suffer only from the cluster's faults. */
export function applicationOf(cluster: SimCluster, name: string): Application {
  const unused = {
    pace: 1,
    leaseMs: LEASE_MS,
    hasLargeReplies: false,
    onKey: () => {},
  }
  return new Application({ cluster, stopping: AbortSignal.abort(), ...unused }, name)
}

export class JobRows {
  readonly application: Application
  /** This application commits rows and jobs together, through the outbox. */
  readonly #tenants: Application
  readonly #nowMs: () => number
  readonly #jobs: { readonly id: string; readonly row: number; readonly acknowledgedMs: number }[] = []
  /** By row ID: when its first attempt began, and when an attempt was first acknowledged. */
  readonly #rows = new Map<number, { readonly beganMs: number; acknowledgedMs: number }>()
  #nextRow = 0

  constructor(cluster: SimCluster) {
    this.application = applicationOf(cluster, 'jobs')
    this.#tenants = applicationOf(cluster, 'tenants')
    this.#nowMs = () => cluster.scheduler.nowMs
  }

  async start(): Promise<void> {
    const { tables, queues } = await this.application.db
    const table = await this.application.retry(() => tables.create(TABLE, OPTIONS))
    const write = async ({ data: id }: { readonly data: number }): Promise<void> => {
      const row = this.#rows.get(id) ?? { beganMs: this.#nowMs(), acknowledgedMs: Number.POSITIVE_INFINITY }
      this.#rows.set(id, row)
      await table.upsert([{ id, tenant: `t${id}` }])
      row.acknowledgedMs = Math.min(row.acknowledgedMs, this.#nowMs())
    }
    queues.get<number>(QUEUE).work(write, { concurrency: CONCURRENCY, leaseMs: LEASE_MS, onError: () => {} })
    await startTaskWorker(this.#tenants, LEASE_MS)
  }

  /** Adds jobs one after the other. */
  async add(count: number): Promise<void> {
    const queue = (await this.application.db).queues.get<number>(QUEUE)
    const tasks: Promise<unknown>[] = []
    for (let added = 0; added < count; added++) {
      const row = this.#nextRow++
      if (row % JOBS_PER_TASK === 0) tasks.push(addTask(this.#tenants, { tenant: `t${row}`, id: row }))
      await queue
        .add(row)
        .then((id) => this.#jobs.push({ id, row, acknowledgedMs: this.#nowMs() }), failureOf)
    }
    await Promise.all(tasks)
  }

  /**
   * Checks that a restored table has every row that was acknowledged before `sinceMs`, or before any of its rows began. Returns
   * the latest of those times.
   */
  async checkTable(
    what: string,
    db: Database,
    table: string,
    sinceMs: number,
  ): Promise<{ readonly ids: ReadonlySet<number>; readonly cutMs: number }> {
    const rows = await db.tables.get(table, OPTIONS).query({ limit: ROWS_MAX })
    const ids = new Set(rows.map(({ id }) => id))
    const cutMs = Math.max(sinceMs, ...rows.map(({ id }) => (this.#rows.get(id) ?? assert.fail()).beganMs))
    for (const [id, { acknowledgedMs }] of this.#rows)
      assert(acknowledgedMs >= cutMs || ids.has(id), `${what} is no consistent cut: it lacks row ${id}`)
    return { ids, cutMs }
  }

  /** As `checkTable`, and every job that was added before the cut is still queued or has its row. */
  async checkDatabase(what: string, db: Database, sinceMs: number): Promise<void> {
    const { ids, cutMs } = await this.checkTable(what, db, TABLE, sinceMs)
    for (const { id, row, acknowledgedMs } of this.#jobs) {
      if (acknowledgedMs >= cutMs || ids.has(row)) continue
      const job = await db.queues.get(QUEUE).get(id)
      assert(job !== null, `${what} is no consistent cut: it has neither job ${row} nor its row`)
    }
  }
}

/** A restored cluster must deliver the messages in its outbox, and repeat none. Stops the cluster. */
export async function checkRestoredTasks(cluster: SimCluster): Promise<void> {
  const worker = applicationOf(cluster, 'worker')
  await startTaskWorker(worker, LEASE_MS)
  await checkTasks(cluster, worker)
  await worker.close()
  await stopAndCheckOutbox(cluster)
}
