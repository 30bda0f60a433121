/** The posts on a Holdfast node, through strict handles of `connect()`. The client and the node both come from `checkout`. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type * as Library from '../../src/connect.ts'
import { type Draft, HITS, JOB_CONCURRENCY, type Post, type PostClient, USER } from './workload.ts'

const QUEUE = 'announcements'
export const POSTS = {
  id: 'auto',
  schema: {
    slug: 'string',
    meta: 'json',
    created: 'date',
    liked: 'date?',
    likes: 'integer',
    announcements: 'integer',
  },
  defaults: { likes: 0, announcements: 0 },
  unique: ['slug'],
  analyzer: 'english',
} as const
const PASSWORD = 'benchmark-secret'
const LOGIN = { username: USER, password: PASSWORD, deadlineMs: 120_000 } as const
export const NODE_VARIABLES = { HOLDFAST_PASSWORD: PASSWORD }

const libraryOf = (checkout: string): Promise<typeof Library> => import(join(checkout, 'src/connect.ts'))

/** Returns a function that reads all posts. */
export async function loadHoldfast(
  checkout: string,
  { url, milvusAddress }: { readonly url: string; readonly milvusAddress: string },
  drafts: readonly Draft[],
): Promise<() => Promise<Post[]>> {
  const { connect } = await libraryOf(checkout)
  await using root = await connect(url, { password: PASSWORD })
  await (await root.tables.create('posts', POSTS)).insert(drafts)
  await createUser(url, milvusAddress)
  await using limited = await connect(url, LOGIN)
  await assert.rejects(limited.tables.get('posts').delete([1]), { code: 'permissionDenied' })
  await assert.rejects(limited.keys.get('other'), { code: 'NOPERM' })
  return async () => {
    await using db = await connect(url, LOGIN)
    const posts: Post[] = []
    for await (const post of db.tables.get('posts', POSTS).scan()) posts.push(post)
    return posts
  }
}

/** Imports its clients here, to keep them out of the measured processes. */
async function createUser(url: string, address: string): Promise<void> {
  const { MilvusClient } = await import('@zilliz/milvus2-sdk-node')
  const { Redis } = await import('ioredis')
  const { succeeded } = await import('../../test/integration/milvus-client.ts')
  const milvus = new MilvusClient({ address, token: `root:${PASSWORD}` })
  const redis = new Redis(url.replace('holdfast:', 'redis:'), { password: PASSWORD })
  try {
    await succeeded(milvus.createUser({ username: USER, password: PASSWORD }))
    await succeeded(milvus.createRole({ roleName: USER }))
    await succeeded(milvus.grantRole({ username: USER, roleName: USER }))
    for (const privilege of ['CollectionReadOnly', 'Insert', 'Upsert'])
      await succeeded(
        milvus.grantPrivilegeV2({ role: USER, privilege, db_name: 'default', collection_name: 'posts' }),
      )
    await redis.call(
      'ACL',
      'SETUSER',
      USER,
      `~${QUEUE}`,
      '+@read',
      '+@write',
      '+@transaction',
      '+@connection',
    )
  } finally {
    redis.disconnect()
    await milvus.closeConnection()
  }
}

export async function holdfastClient(
  checkout: string,
  url: string,
  options: Library.ConnectOptions = LOGIN,
): Promise<PostClient> {
  const { connect, increment } = await libraryOf(checkout)
  const db = await connect(url, options)
  const posts = db.tables.get('posts', POSTS)
  const queue = db.queues.get<{ id: number }>(QUEUE)
  return {
    publish: (draft, options) =>
      db.transaction(async (tx) => {
        if (await tx.table(posts).getBy({ slug: draft.slug })) return null
        const [post] = await tx.table(posts).insert([draft], { returning: ['created'] })
        assert(post !== undefined)
        tx.enqueue(queue, { id: post.id })
        return post.id
      }, options),
    read: (slug, options) => posts.getBy({ slug }, options),
    like: async (slug, liked, options) =>
      (
        await posts.updateMany(
          { where: { slug } },
          { likes: increment(1), liked },
          { returning: ['likes'], ...options },
        )
      )[0]?.likes,
    search: async (word, options) =>
      (await posts.search(word, { fields: ['text'], limit: HITS, ...options })).map(({ row }) => row),
    work() {
      const errors: unknown[] = []
      const worker = queue.work(
        (job) =>
          db.transaction(async (tx) => {
            await tx.table(posts).update([job.data.id], { announcements: increment(1) })
            tx.complete(job)
          }),
        { concurrency: JOB_CONCURRENCY, onError: (error) => errors.push(error) },
      )
      return () => worker.stop().then(() => assert.deepEqual(errors, []))
    },
    [Symbol.asyncDispose]: () => db.close(),
    async hasJobs() {
      const { waiting, delayed, active } = await queue.stats()
      return waiting + delayed + active > 0
    },
  }
}
