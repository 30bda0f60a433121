/** The requests of an application like the quick start's, and the check of its final state. A job announces each new post exactly once. */

import assert from 'node:assert/strict'
import type { SimRandom } from '../../sim/world/random.ts'
import type { Json } from '../../src/connect.ts'
import type { RequestOptions } from '../application/request-signal.ts'

export const PROCESSES = 4
export const JOB_CONCURRENCY = 8
export const HITS = 5
/** May read and write the posts and their jobs, but may not delete a post. */
export const USER = 'application'
const TOPICS = 500
const BODY = 'Growing tomatoes indoors takes light, water and patience. '.repeat(5)

export type Draft = {
  readonly slug: string
  readonly text: string
  readonly meta: NonNullable<Json>
  readonly created: Date
}
export type Post = Draft & { readonly id: number; readonly likes: number; readonly announcements: number }

export type PostClient = AsyncDisposable & {
  /** In one transaction, looks the slug up, inserts the post and enqueues its job. Returns the ID, or null if the slug is taken. */
  publish(draft: Draft, options?: RequestOptions): Promise<number | null>
  read(slug: string, options?: RequestOptions): Promise<Post | null>
  /** Returns the new count. */
  like(slug: string, at: Date, options?: RequestOptions): Promise<number | undefined>
  search(word: string, options?: RequestOptions): Promise<readonly { readonly text: string }[]>
  /** Starts the job worker, and returns the function that stops it. */
  work(): () => Promise<void>
  hasJobs(): Promise<boolean>
  /** Only a client with a pool of connections has this. */
  resizePool?(size: number): void
}

/** The acknowledged writes. */
export type Ledger = {
  readonly published: { readonly slug: string; readonly id: number }[]
  readonly liked: { readonly slug: string; readonly likes: number | undefined }[]
}

const topicOf = (slug: string): string => `topic${Number.parseInt(slug, 10) % TOPICS}`
const initialSlug = (number: number): string => `${number}-initial`

function draftOf(slug: string): Draft {
  const meta = { tags: ['garden', topicOf(slug)], words: 41 }
  return {
    slug,
    text: BODY + topicOf(slug),
    meta,
    created: new Date(Date.UTC(2026, 0, 1, 0, Number.parseInt(slug, 10))),
  }
}

export function initialDrafts(length: number): Draft[] {
  return Array.from({ length }, (_, number) => draftOf(initialSlug(number)))
}

function checkPost({ slug, text, meta, created }: Post, expectedSlug: string): void {
  assert.deepEqual({ slug, text, meta, created }, draftOf(expectedSlug))
}

/** Creates the requests of one process: 40% publish, 30% read, 20% like and 10% search. */
export function createRequests(
  client: PostClient,
  random: SimRandom,
  name: string,
  initialPosts: number,
): (ledger: Ledger, options?: RequestOptions) => Promise<void> {
  const known = Array.from({ length: initialPosts }, (_, number) => initialSlug(number))
  let drafts = 0
  return async ({ published, liked }, options) => {
    const kind = random.below(10)
    if (kind < 4) {
      // All processes compete for every tenth slug.
      const slug = `${++drafts}-${drafts % 10 === 0 ? 'contested' : name}`
      const id = await client.publish(draftOf(slug), options)
      if (id !== null) published.push({ slug, id })
      known.push(slug)
      return
    }
    const slug = random.pick(known)
    if (kind < 7) checkPost((await client.read(slug, options)) ?? assert.fail(`${slug} is missing`), slug)
    else if (kind < 9) liked.push({ slug, likes: await client.like(slug, new Date(), options) })
    else {
      const hits = await client.search(topicOf(slug), options)
      assert(
        hits.length > 0 && hits.every(({ text }) => text.endsWith(topicOf(slug))),
        `wrong hits for ${slug}`,
      )
    }
  }
}

export function checkConsistency(
  posts: readonly Post[],
  initialPosts: number,
  ledgers: readonly Ledger[],
): void {
  const published = ledgers.flatMap((ledger) => ledger.published)
  const liked = Map.groupBy(
    ledgers.flatMap((ledger) => ledger.liked),
    ({ slug }) => slug,
  )
  const ids = new Map(posts.map(({ slug, id }) => [slug, id]))
  assert.equal(
    posts.length,
    initialPosts + published.length,
    'a post was lost, or stored without acknowledgement',
  )
  assert.equal(ids.size, posts.length, 'two posts have one slug')
  for (const { slug, id } of published) assert.equal(ids.get(slug), id, `${slug} has another ID`)
  for (const post of posts) {
    const { slug, likes, announcements } = post
    checkPost(post, slug)
    assert.equal(
      announcements,
      slug.endsWith('-initial') ? 0 : 1,
      `${slug} was announced ${announcements} times`,
    )
    assert.deepEqual(
      (liked.get(slug) ?? []).map((like) => Number(like.likes)).sort((left, right) => left - right),
      Array.from({ length: likes }, (_, at) => at + 1),
      `the likes of ${slug} did not return each count once`,
    )
  }
}
