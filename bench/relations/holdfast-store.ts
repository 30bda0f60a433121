/** The page of posts on a Holdfast node. */
import type { Database } from '../../src/connect.ts'
import { batchesOf, PAGE_POSTS, type ReadPage, SHOWN_COMMENTS } from './workload.ts'

export async function loadHoldfast(db: Database, postCount: number): Promise<ReadPage> {
  const tables = {
    users: await db.tables.create('users', { schema: { name: 'string' } }),
    posts: await db.tables.create('posts', {
      schema: { authorId: 'integer', title: 'string', created: 'date' },
    }),
    comments: await db.tables.create('comments', {
      schema: { postId: 'integer', body: 'string', created: 'date' },
    }),
  }
  for (const [name, rows] of batchesOf(postCount)) await db.tables.get(name).insert(rows)
  await tables.posts.createIndex('created')
  await tables.comments.createIndex(['postId', 'created'])
  const { posts } = db.tables.relate(tables, {
    posts: { author: { one: 'users', from: 'authorId' }, comments: { many: 'comments', to: 'postId' } },
  })
  return (before) =>
    posts.query({
      where: { created: { lt: before } },
      orderBy: { created: 'desc' },
      limit: PAGE_POSTS,
      with: {
        author: true,
        comments: { orderBy: { created: 'desc' }, limit: SHOWN_COMMENTS },
        _count: { comments: true },
      },
    })
}
