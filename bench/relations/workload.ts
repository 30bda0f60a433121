/** The rows and the request of the relations benchmark. Every value derives from an ID, so both stores load the same rows. */

export const PAGE_POSTS = 20
export const SHOWN_COMMENTS = 3
const POSTS_PER_USER = 100
const BATCH_POSTS = 5_000

/** Reads the newest posts that were created before `before`, each with its author, its newest comments and their count. */
export type ReadPage = (before: Date) => Promise<unknown[]>

export const createdOf = (post: number): Date => new Date(Date.UTC(2024, 0, 1, 0, post))

/** Yields the rows of each table in batches. A post has 0 to 7 comments, except that one in 101 has 100. */
export function* batchesOf(postCount: number): Generator<[table: string, rows: Record<string, unknown>[]]> {
  const userCount = Math.ceil(postCount / POSTS_PER_USER)
  yield ['users', Array.from({ length: userCount }, (_, id) => ({ id, name: `User ${id}` }))]
  let commentCount = 0
  for (let first = 0; first < postCount; first += BATCH_POSTS) {
    if (first % (20 * BATCH_POSTS) === 0) console.error(`  ${first} of ${postCount} posts`)
    const ids = Array.from({ length: Math.min(BATCH_POSTS, postCount - first) }, (_, at) => first + at)
    yield [
      'posts',
      ids.map((id) => ({
        id,
        authorId: (id * 7_919) % userCount,
        title: `The title of post ${id}`,
        created: createdOf(id),
      })),
    ]
    const comments = ids.flatMap((postId) =>
      Array.from({ length: postId % 101 === 0 ? 100 : (postId * 5) % 8 }, (_, at) => ({
        id: commentCount++,
        postId,
        body: `Comment ${at} on post ${postId}`,
        created: createdOf(postId + at),
      })),
    )
    yield ['comments', comments]
  }
}
