/** An ingestion pipeline with two tenants, for the simulator and for real processes (checkers/ingestion-oracle.ts). */
import type { Database } from '../../src/api/api.ts'
import type { Job, QueueSettings } from '../../src/api/queue-types.ts'
import { statOf } from '../../src/state/keys/types/queue/queue-stats.ts'
import {
  BAD_CHUNK,
  CHUNKS,
  checkIngestion,
  groupOf,
  type LogEvent,
  type Observation,
  type Task,
} from '../checkers/ingestion-oracle.ts'

export class Ingestion {
  readonly queue: string
  readonly seen: Observation[] = []
  readonly #limits: QueueSettings
  readonly #clockOffsetMs: () => number
  #rounds = 0

  constructor(groupConcurrency: number | null, perMs: number, clockOffsetMs: () => number = () => 0) {
    this.#clockOffsetMs = clockOffsetMs
    this.queue = `{ingestion}${groupConcurrency === null ? 'fair' : 'capped'}`
    this.#limits = { rate: { max: 5, perMs }, concurrency: 3, groupConcurrency, paused: false }
  }

  /** Adds the document of a large tenant, and that of a small one behind it. */
  async addRound(db: Database): Promise<void> {
    await db.queues.get(this.queue).configure(this.#limits)
    const [commit, round] = [db.atomic(), this.#rounds++]
    for (const tenant of ['large', 'small'] as const) {
      const final: Task = { round, tenant, chunk: null }
      const chunks = Array.from({ length: CHUNKS[tenant] }, (_, chunk) => ({ ...final, chunk }))
      commit
        .enqueueBatch(this.queue, chunks, { final, group: groupOf(final), maxAttempts: 1_000_000 })
        .command(...this.#log({ ...final, kind: 'added' }))
    }
    await commit.commit()
  }

  async handle(db: Database, job: Job<Task>, embed: () => Promise<unknown>): Promise<void> {
    const { data, token, batch } = job
    if (job.error === null) this.seen.push({ ...data, kind: 'firstClaim', token })
    const offsetMs = this.#clockOffsetMs()
    const started = await db
      .atomic()
      .command('holdfast.qstats', this.queue)
      .command(...this.#log({ ...data, kind: 'start', token }))
      .commit()
    const stat = (name: string): number =>
      statOf((started as { replies: unknown[] }).replies[0] as unknown[], name)
    const claimed = stat('active') + stat('completed') + stat('failed')
    // The rate limit counts logical time. If the offset changed during the commit, the sample's logical time is unknown.
    if (offsetMs === this.#clockOffsetMs())
      this.seen.push({ kind: 'stats', timeMs: stat('time-ms') + offsetMs, active: stat('active'), claimed })
    await embed()
    if (data.chunk === BAD_CHUNK) return job.fail('the chunk cannot be embedded')
    await db
      .atomic()
      .command(...this.#log({ ...data, kind: 'end', token, batch }))
      .complete(job)
      .commit()
  }

  async backlog(db: Database): Promise<number> {
    const { waiting, delayed, active } = await db.queues.get(this.queue).stats()
    return waiting + delayed + active
  }

  /** Call when the backlog is 0. Resolves with the number of final jobs. */
  async check(db: Database): Promise<number> {
    const log = (await db.keys.command('lrange', `${this.queue}:log`, 0, -1)) as string[]
    return checkIngestion(
      this.#limits,
      log.map((text) => JSON.parse(text) as LogEvent),
      this.seen,
    )
  }

  #log(event: LogEvent): [string, string, string] {
    return ['rpush', `${this.queue}:log`, JSON.stringify(event)]
  }
}
