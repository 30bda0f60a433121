/**
 * Tenants commit a sharded row together with its job, whose worker increments the row together with `complete()`. Both commits
 * also add an event to a queue without a worker, which therefore records every delivery. Workers pause for longer than their
 * leases, and for longer than the outbox keeps a receipt. A commit is an atomic commit, a transaction or a procedure call.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { increment } from '../../src/api/increment.ts'
import type { Job } from '../../src/api/queue-types.ts'
import type { Transaction } from '../../src/api/transaction-types.ts'
import { sleep } from '../../src/env/clock.ts'
import { procedure } from '../../src/library/procedures/procedure.ts'
import { untilOutboxIsEmpty } from '../checkers/outbox-records.ts'
import { Application, type LibraryWorkload, type LibraryWorld, waitingJobs } from './application.ts'
import { faultOf, TENANTS } from './sharded-tables.ts'

const TABLE = 'tenant_tasks'
const TASKS = { shardBy: 'tenant', schema: { tenant: 'string', runs: 'integer' } } as const
const [WORK, EVENTS] = ['tenant-work', 'tenant-events']
const JOB_OPTIONS = { maxAttempts: 1_000 }
const ROWS_MAX = 16_000
const WRITE_PAUSE_MS_MAX = 400
const WORKER_PAUSES_MS = [1_000, 5_000, 14_000]
const POLL_MS = 200

type Key = { readonly tenant: string; readonly id: number }
/** `eventId` is the job ID that an atomic commit has returned. */
type Outcome = Key & { readonly outcome: string; readonly eventId?: unknown }

const eventOf = (kind: 'added' | 'ran', { tenant, id }: Key): string => `${kind} ${tenant}/${id}`

/** The ways to commit that need no procedure module. */
const PLAIN_FORMS = ['atomic', 'transaction'] as const
const ALL_FORMS = [...PLAIN_FORMS, 'procedure'] as const
type Form = (typeof ALL_FORMS)[number]
type Completion = { readonly job: Job<unknown>; readonly key: Key }

const DECLARED = { tables: { [TABLE]: TASKS }, queues: [WORK, EVENTS] }
export const TASK_PROCEDURES = {
  addTask: procedure(DECLARED, (tx, key: Key) => addIn(tx as unknown as Transaction, key)),
  completeTask: procedure(DECLARED, (tx, task: Completion) => completeIn(tx as unknown as Transaction, task)),
}

export class TenantJobs implements LibraryWorkload {
  readonly #world: LibraryWorld
  readonly #producers: readonly Application[]
  readonly #workers: readonly Application[]
  readonly #outcomes: Outcome[] = []
  readonly #done: Promise<unknown>
  #nextId = 0

  constructor(world: LibraryWorld) {
    this.#world = world
    this.#producers = [1, 2].map((number) => new Application(world, `tenant-producer-${number}`))
    this.#workers = [1, 2].map((number) => new Application(world, `tenant-worker-${number}`))
    for (const queue of [WORK, EVENTS]) world.onKey(queue)
    this.#done = this.#run()
  }

  async verify(): Promise<number> {
    await this.#done
    const checker = this.#producers[0] as Application
    const events = await checker.retry(() => checkTasks(this.#world.cluster, checker))
    const positions = new Map(events.map(({ data }, at) => [data, at]))
    const latest = new Map<string, number>()
    for (const { outcome, eventId, ...key } of this.#outcomes) {
      const event = eventOf('added', key)
      const at = positions.get(event)
      if (outcome === 'refused') assert(at === undefined, `a refused commit has a job: ${event}`)
      if (outcome !== 'applied') continue
      assert(at !== undefined, `an acknowledged commit is lost: ${event}`)
      assert(at > (latest.get(key.tenant) ?? -1), `a job has overtaken an earlier one: ${event}`)
      assert(!eventId || eventId === events[at]?.id, `a commit returned the ID of another job: ${event}`)
      latest.set(key.tenant, at)
    }
    for (const application of [...this.#producers, ...this.#workers]) await application.close()
    return events.length
  }

  async #run(): Promise<void> {
    const { leaseMs, stopping } = this.#world
    for (const worker of this.#workers)
      await startTaskWorker(worker, leaseMs, () => !stopping.aborted, ALL_FORMS)
    // Tenants share a handle, so that it can send their commits as a group.
    const loops = TENANTS.map((tenant, at) => {
      const producer = this.#producers[at % 2] as Application
      return producer.repeat(WRITE_PAUSE_MS_MAX, async () =>
        this.#outcomes.push(await addTask(producer, { tenant, id: this.#nextId++ }, ALL_FORMS)),
      )
    })
    await Promise.all(loops)
  }
}

export async function addTask(
  application: Application,
  key: Key,
  forms: readonly Form[] = PLAIN_FORMS,
): Promise<Outcome> {
  const db = await application.db
  const [rows, event] = [[{ ...key, runs: 0 }], eventOf('added', key)]
  const commits: Record<Form, () => Promise<unknown>> = {
    atomic: async () => {
      const commit = db.atomic().insertRows(TABLE, rows).enqueue(EVENTS, event)
      const result = await commit.enqueue(WORK, key, JOB_OPTIONS).commit()
      return result.ok && result.replies[0]
    },
    transaction: () => db.transaction((tx) => addIn(tx, key)),
    procedure: () => db.procedures.call('addTask', key, { tenant: key.tenant }),
  }
  return commits[application.random.pick(forms)]().then(
    (eventId) => ({ ...key, outcome: 'applied', eventId }),
    (error: Error) => ({ ...key, outcome: faultOf(error) }),
  )
}

async function addIn(tx: Transaction, key: Key): Promise<void> {
  await tx.table(TABLE).insert([{ ...key, runs: 0 }])
  tx.enqueue(EVENTS, eventOf('added', key))
  tx.enqueueBatch(WORK, [key], { final: null, ...JOB_OPTIONS })
}

export async function startTaskWorker(
  worker: Application,
  leaseMs: number,
  mayPause = (): boolean => false,
  forms: readonly Form[] = PLAIN_FORMS,
): Promise<void> {
  const { random } = worker
  const db = await worker.db
  await worker.retry(() => db.tables.create(TABLE, TASKS))
  const handle = async (job: Job<Key | null>): Promise<void> => {
    if (job.data === null) return
    if (mayPause() && random.chance(0.02)) await worker.pause(random.pick(WORKER_PAUSES_MS))
    await completeTask(db, { job, key: job.data }, random.pick(forms))
  }
  db.queues
    .get<Key | null>(WORK)
    .work(handle, { concurrency: 8, leaseMs, backoffMs: () => 0, onError: () => {} })
}

function completeTask(db: Database, task: Completion, form: Form): Promise<unknown> {
  const { job, key } = task
  if (form === 'transaction') return db.transaction((tx) => completeIn(tx, task))
  if (form === 'procedure') return db.procedures.call('completeTask', task, { tenant: key.tenant })
  const commit = db.atomic().updateRows(TABLE, [key], { runs: increment(1) })
  return commit.complete(job).enqueue(EVENTS, eventOf('ran', key)).commit()
}

async function completeIn(tx: Transaction, { job, key }: Completion): Promise<void> {
  await tx.table(TABLE).update([key], { runs: increment(1) })
  tx.enqueue(EVENTS, eventOf('ran', key))
  tx.complete(job)
}

/** Waits for the workers and the outbox. Every row must then have had one job with one effect, and every job a row. */
export async function checkTasks(
  cluster: LibraryWorld['cluster'],
  checker: Application,
): Promise<{ id: string; data: string }[]> {
  const { queues, tables } = await checker.db
  const isBusy = async (): Promise<boolean> => {
    const { waiting, delayed, active } = await queues.get(WORK).stats()
    return waiting + delayed + active > 0
  }
  do {
    while (await isBusy()) await sleep(checker.clock, POLL_MS)
    await untilOutboxIsEmpty(cluster, checker.clock)
  } while (await isBusy())
  const rows = await tables.get(TABLE, TASKS).query({ limit: ROWS_MAX })
  for (const { tenant, id, runs } of rows)
    assert(runs === 1, `the job of ${tenant}/${id} took effect ${runs} times`)
  const events = await waitingJobs(await checker.db, EVENTS)
  assert.deepEqual(
    events.map(({ data }) => data).sort(),
    rows.flatMap((row) => [eventOf('added', row), eventOf('ran', row)]).sort(),
    'the jobs differ from the commits',
  )
  return events
}
