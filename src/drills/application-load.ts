/**
 * The load of a fault drill: instances of a small blog, each with its own `connect()` handle and the default settings.
 *
 * An instance inserts a post and a delayed job in one transaction, and waits until its worker has announced the post. Meanwhile
 * it increments a key, updates a row and searches the posts. It records every acknowledged write for the audit.
 */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from '../api/api.ts'
import { increment } from '../api/increment.ts'
import type { QueueWorker } from '../api/queue-types.ts'
import type { RowOf, TypedCollection } from '../api/schema-types.ts'
import { CheckedCounter, sumAudits } from './callers.ts'
import type { Audit } from './drill-plan.ts'
import { Load } from './load.ts'

export const INSTANCES = 3
/** A delayed job runs only if the database's time advances. */
const JOB_DELAY_MS = 100
const POSTS = {
  id: 'auto',
  schema: { slug: 'string', announcements: 'integer', views: 'integer' },
  unique: ['slug'],
  analyzer: 'english',
} as const
const NEW_POST = { text: 'Growing tomatoes indoors', announcements: 0, views: 0 }

type Instance = {
  /** Also the name of its queue, and the slug of the post whose views it counts. */
  readonly name: string
  readonly db: Database
  readonly posts: TypedCollection<typeof POSTS>
  readonly visits: CheckedCounter
  readonly views: CheckedCounter
}

export class ApplicationLoad extends Load {
  readonly #instances: Instance[] = []
  readonly #workers: QueueWorker[] = []
  /** The slugs of the acknowledged posts, and whether each was seen as announced. */
  readonly #published = new Map<string, boolean>()
  #nextPost = 0

  async start(url: string): Promise<void> {
    for (let number = 1; number <= INSTANCES; number++) {
      const name = `instance-${number}`
      const db = await this.connect(url)
      const posts = await db.tables.create('posts', POSTS)
      this.#instances.push({ name, db, posts, visits: new CheckedCounter(), views: new CheckedCounter() })
      await posts.insert([{ ...NEW_POST, slug: name }])
    }
    for (const instance of this.#instances) {
      this.#startVisitors(instance)
      this.#startWorker(instance)
      this.callers.add(() => this.#publish(instance))
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.callers.close()
    await Promise.all(this.#workers.map((worker) => worker.stop({ graceMs: 0 })))
    await super[Symbol.asyncDispose]()
  }

  #startVisitors({ name, db, posts, visits, views }: Instance): void {
    const countView = async (): Promise<number> => {
      const changes = { views: increment(1) }
      const [post] = await posts.updateMany({ where: { slug: name } }, changes, { returning: ['views'] })
      return post?.views ?? 0
    }
    this.repeat({
      'key write': () => visits.increment(async () => Number(await db.keys.increment(`visits:${name}`))),
      'row update': () => views.increment(countView),
      search: async () => assert.equal((await posts.search('grow a tomato', { limit: 1 })).length, 1),
    })
  }

  #startWorker({ name, db, posts }: Instance): void {
    const worker = db.queues.get<{ slug: string }>(name).work(
      (job) =>
        db.transaction(async (tx) => {
          await tx.table(posts).updateMany({ where: job.data }, { announcements: increment(1) })
          tx.complete(job)
        }),
      { onError: (error) => this.callers.recordFailure('worker', error) },
    )
    this.#workers.push(worker)
  }

  async #publish({ name, db, posts }: Instance): Promise<void> {
    const slug = `post-${this.#nextPost++}`
    await this.callers.time('transaction', async () => {
      await db.transaction(async (tx) => {
        if (await tx.table(posts).getBy({ slug })) return
        await tx.table(posts).insert([{ ...NEW_POST, slug }])
        tx.enqueue(db.queues.get(name), { slug }, { delayMs: JOB_DELAY_MS })
      })
      this.#published.set(slug, false)
    })
    await sleep(JOB_DELAY_MS)
    await this.callers.time('job', async () => {
      const isAnnounced = ((await posts.getBy({ slug }))?.announcements ?? 0) > 0
      this.#published.set(slug, isAnnounced)
      return isAnnounced
    })
  }

  protected async check(db: Database): Promise<Audit> {
    const rows: RowOf<typeof POSTS>[] = []
    for await (const row of (await db.tables.create('posts', POSTS)).scan()) rows.push(row)
    const bySlug = new Map(rows.map((row) => [row.slug, row]))
    const audits: Audit[] = [{ lostWrites: 0, doubledWrites: rows.length - bySlug.size }]
    for (const { name, visits, views } of this.#instances)
      audits.push(
        visits.audit(Number(await db.keys.get(`visits:${name}`))),
        views.audit(bySlug.get(name)?.views ?? 0),
      )
    for (const [slug, wasAnnounced] of this.#published) {
      const announcements = bySlug.get(slug)?.announcements ?? 0
      const lostWrites = Number(!bySlug.has(slug)) + Number(wasAnnounced && announcements === 0)
      audits.push({ lostWrites, doubledWrites: Math.max(0, announcements - 1) })
    }
    return sumAudits(audits)
  }
}
