/**
 * Real queue workers, which are killed, closed, or paused past their leases. Each job commits a counter, a row and a list element
 * with `complete(job)`, and every worker declares the same cron schedule when it starts (checkers/job-oracle.ts).
 */

import type { Database } from '../../src/api/api.ts'
import { HoldfastError } from '../../src/api/holdfast-error.ts'
import type { Job } from '../../src/api/queue-types.ts'
import { sleep } from '../../src/env/clock.ts'
import { loadCron } from '../../src/library/queues/cron.ts'
import { parseId } from '../../src/state/keys/types/queue/job-ids.ts'
import { type Completion, JobOracle } from '../checkers/job-oracle.ts'
import { MilvusClient } from '../cluster/milvus-client.ts'
import { CollectionAdmin } from '../workloads/collection-admin.ts'
import { createTaggedRequest } from '../workloads/document-messages.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { createOffsetReader } from './clock-offset.ts'

const TAG = 'jobs'
const QUEUE = `{${TAG}}queue`
const CRON_QUEUE = `{${TAG}}cron`
const COMPLETIONS = `{${TAG}}completions`
const CREATE_TIMEOUT_MS = 4_000
const WORKERS = 3
const HANDLER_MS_MAX = 150
const ADD_PAUSE_MS_MAX = 100
const FAULT_PAUSE_MS_MAX = 1_500
const POLL_MS = 200
/** So high that no job finally fails. */
const ATTEMPTS_MAX = 1_000_000
const THROW_SHARE = 0.05
const DEFER_SHARE = 0.05
const PAUSE_SHARE = 0.06
const HANDLER_ERROR = new Error('the handler failed on purpose')

// An import takes real time, so it must not start during a run.
await loadCron()

export class JobWorkers implements LibraryWorkload {
  readonly #oracle = new JobOracle()
  readonly #world: LibraryWorld
  readonly #clockOffsetMs: () => number
  readonly #producer: Application
  readonly #workers: Application[] = []
  readonly #closing: Promise<void>[] = []
  readonly #done: Promise<unknown>
  /** The token of each commit, by the serial number of its row. */
  readonly #tokens: number[] = []
  #collection = ''
  #started = 0

  constructor(world: LibraryWorld) {
    world.onKey(QUEUE)
    this.#world = world
    this.#clockOffsetMs = createOffsetReader(world.cluster)
    this.#producer = new Application(world, 'job-producer')
    this.#done = this.#run()
  }

  async verify(): Promise<number> {
    await this.#done
    const producer = this.#producer
    const { keys, queues, tables } = await producer.db
    for (; ; await sleep(producer.clock, POLL_MS)) {
      const { waiting, delayed, active } = await producer.retry(() => queues.get(QUEUE).stats())
      if (waiting + delayed + active === 0) break
    }
    await Promise.all([...this.#closing, ...this.#workers.map((worker) => worker.close())])
    const completions = (await producer.readList(COMPLETIONS)).map((text) => JSON.parse(text) as Completion)
    const gets = Array.from({ length: this.#oracle.jobCount }, (_, job) => ['get', counterOf(job)])
    const counters = (await producer.retry(() => keys.transaction(gets))).map(Number)
    const rows = await producer.retry(() =>
      tables
        .get<{ id: number; serial: number }>(this.#collection)
        .query({ filter: 'id >= 0', limit: gets.length + 1 }),
    )
    this.#oracle.check({
      completions,
      counters,
      rows: rows.map(({ id, serial }) => [id, this.#tokens[serial] as number]),
    })
    await producer.close()
    return completions.length
  }

  async #run(): Promise<void> {
    const producer = this.#producer
    this.#collection = await this.#createCollection()
    while (this.#workers.length < WORKERS) this.#startWorker()
    await Promise.all([
      producer.repeat(ADD_PAUSE_MS_MAX, (db) => this.#add(db)),
      producer.repeat(FAULT_PAUSE_MS_MAX, () => this.#replaceWorker()),
    ])
  }

  /** Uses the schema that checkers/collection-rows.ts expects of every collection. */
  async #createCollection(): Promise<string> {
    const { clock, random } = this.#producer
    const milvus = new MilvusClient(clock, random, CREATE_TIMEOUT_MS)
    const admin = new CollectionAdmin(
      { clock, milvus, nodes: this.#world.cluster.nodes, onShard: () => {} },
      TAG,
      random,
    )
    const shape = { shardCount: 1, isKeyed: false, isAutoId: false }
    for (; ; await sleep(clock, POLL_MS)) {
      const created = await admin.create(shape, (name) => createTaggedRequest(name, shape, TAG))
      if (created !== null) return created.name
    }
  }

  async #add(db: Database): Promise<void> {
    const { random } = this.#producer
    const orderKey = random.pick([null, null, 'a', 'b', 'c'])
    const options = {
      maxAttempts: ATTEMPTS_MAX,
      delayMs: random.pick([0, 0, 0, 200]),
      priority: random.below(2),
      ...(orderKey !== null && { orderKey }),
    }
    const job = this.#oracle.nextJob(orderKey)
    const added: Promise<unknown> = random.chance(0.5)
      ? db.queues.get(QUEUE).add(job, options)
      : db.atomic().enqueue(QUEUE, job, options).commit()
    this.#oracle.added(job, await added.then(() => 'acknowledged' as const, failureOf))
  }

  async #replaceWorker(): Promise<void> {
    const { random } = this.#producer
    const worker = random.shuffle(this.#workers).pop() as Application
    if (worker.clock.state === 'frozen' || random.chance(0.7)) worker.kill()
    else this.#closing.push(worker.close())
    await this.#startWorker().db
  }

  #startWorker(): Application {
    const worker = new Application(this.#world, `job-worker-${++this.#started}`)
    this.#workers.push(worker)
    const options = {
      concurrency: worker.random.pick([1, 4]),
      leaseMs: this.#world.leaseMs,
      backoffMs: () => 50,
      onError: checkError,
    }
    void worker.db.then((db) => {
      db.queues.get<number>(QUEUE).work((job) => this.#handle(worker, db, job), options)
      const cron = db.queues.get(CRON_QUEUE)
      cron.work((job) => this.#tick(job), options)
      return cron
        .schedule('tick', { cron: `*/${Math.ceil(options.leaseMs / 1_000)} * * * * *`, data: null })
        .catch(checkError)
    })
    return worker
  }

  /**
   * Identifies a tick by its logical time, because a schedule follows a clock that was set back and passes the same wall times
   * again. `runAt` gives that time, unless a release has moved it past the job's creation time, which the ID contains.
   */
  #tick({ id, runAt }: Job<unknown>): void {
    const tickMs = runAt.getTime() + this.#clockOffsetMs()
    if (runAt.getUTCMilliseconds() === 0 && tickMs <= parseId(id).id / 1_000) this.#oracle.ticked(tickMs, id)
  }

  /** Ignores `job.signal`, so that only the node's token check fences a lost lease. */
  async #handle({ clock, random }: Application, db: Database, job: Job<number>): Promise<void> {
    const { data: id, token } = job
    this.#oracle.started(id, token)
    if (random.chance(PAUSE_SHARE) && clock.state === 'running' && !this.#world.stopping.aborted) {
      clock.freeze()
      this.#producer.clock.setTimer(
        this.#world.leaseMs * (0.8 + random.next()),
        () => clock.state === 'frozen' && clock.thaw(),
      )
    }
    await sleep(clock, random.next() * HANDLER_MS_MAX)
    if (random.chance(THROW_SHARE)) throw HANDLER_ERROR
    if (random.chance(DEFER_SHARE)) return job.defer(random.below(HANDLER_MS_MAX))
    await db
      .atomic()
      .command('incr', counterOf(id))
      .command('rpush', COMPLETIONS, JSON.stringify([id, token]))
      .upsertRows(this.#collection, [{ id, serial: this.#tokens.push(token) - 1, place: [1, id] }])
      .complete(job)
      .commit()
  }
}

function counterOf(job: number): string {
  return `{${TAG}}counter:${job}`
}

/** A worker catches what its handler throws, so a checker's failure must become an unhandled rejection. */
export function checkError(error: unknown): void {
  const isExpected =
    error === HANDLER_ERROR ||
    (error instanceof HoldfastError && ['leaseLost', 'closed'].includes(error.code))
  if (!isExpected) void Promise.resolve(error).then(failureOf)
}
