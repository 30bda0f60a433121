/** Three workers run the ingestion pipeline, and are killed at random. */
import { sleep } from '../../src/env/clock.ts'
import type { Task } from '../checkers/ingestion-oracle.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { createOffsetReader } from './clock-offset.ts'
import { Ingestion } from './ingestion.ts'
import { checkError } from './job-workers.ts'

const WORKERS = 3
const POLL_MS = 300
const KILL_PAUSE_MS_MAX = 3_000
/** A new round is added when fewer jobs remain. */
const BACKLOG_MIN = 6

export class IngestionWorkers implements LibraryWorkload {
  readonly #world: LibraryWorld
  readonly #producer: Application
  readonly #pipeline: Ingestion
  readonly #workers: Application[] = []
  readonly #done: Promise<unknown>
  #started = 0

  constructor(world: LibraryWorld) {
    const producer = new Application(world, 'ingestion-producer')
    const pipeline = new Ingestion(
      producer.random.pick([null, 2]),
      world.leaseMs,
      createOffsetReader(world.cluster),
    )
    this.#world = world
    this.#producer = producer
    this.#pipeline = pipeline
    world.onKey(pipeline.queue)
    while (this.#workers.length < WORKERS) this.#startWorker()
    this.#done = Promise.all([
      producer.repeat(POLL_MS, (db) =>
        pipeline
          .backlog(db)
          .then((jobs) => (jobs < BACKLOG_MIN ? pipeline.addRound(db) : undefined))
          .catch(failureOf),
      ),
      producer.repeat(KILL_PAUSE_MS_MAX, () => {
        producer.random.shuffle(this.#workers).pop()?.kill()
        return this.#startWorker().db
      }),
    ])
  }

  async verify(): Promise<number> {
    await this.#done
    const producer = this.#producer
    const db = await producer.db
    while ((await producer.retry(() => this.#pipeline.backlog(db))) > 0) await sleep(producer.clock, POLL_MS)
    const finals = await producer.retry(() => this.#pipeline.check(db))
    await Promise.all([producer, ...this.#workers].map((application) => application.close()))
    return finals
  }

  #startWorker(): Application {
    const worker = new Application(this.#world, `ingestion-worker-${++this.#started}`)
    const { leaseMs } = this.#world
    const embed = (): Promise<void> => sleep(worker.clock, (worker.random.next() * leaseMs) / 4)
    const options = { concurrency: 4, leaseMs, backoffMs: () => 50, onError: checkError }
    this.#workers.push(worker)
    void worker.db.then((db) =>
      db.queues.get<Task>(this.#pipeline.queue).work((job) => this.#pipeline.handle(db, job, embed), options),
    )
    return worker
  }
}
