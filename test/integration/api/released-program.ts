/**
 * A program written against the types of release 0.3.0. It must keep compiling and running, so change it only as the
 * upgrade notes require.
 */
import assert from 'node:assert/strict'
import type {
  Collection,
  CollectionOptions,
  CommandReply,
  Database,
  Hit,
  Id,
  QueryOptions,
  Row,
  SearchOptions,
} from 'holdfast'

interface Note {
  id: number
  vector: number[]
  title: string
  parent?: Note
  extra?: unknown
}

type Dated = { id: number; vector: number[]; at: Date }

function ensure<R extends object>(
  db: Database,
  name: string,
  options: CollectionOptions,
): Promise<Collection<R>> {
  return db.tables.create<R>(name, options)
}

function reopen<R extends object>(db: Database, name: string): Collection<R> {
  return db.tables.get<R>(name)
}

async function first<R extends object>(rows: Collection<R>, options: QueryOptions): Promise<R | undefined> {
  return (await rows.query(options))[0]
}

export async function runReleasedProgram(db: Database): Promise<void> {
  const options: CollectionOptions = { dimension: 2, metric: 'L2' }
  const notes: Collection<Note> = await db.tables.create('released', options)
  const ids: Id[] = await notes.insert([{ id: 1, vector: [1, 2], title: 'one' }])
  const untyped: Collection = await db.tables.create('released', { dimension: 2, metric: 'L2' })
  const rows: Row[] = [{ id: 2n, vector: Float32Array.of(3, 4), title: 'two', unlisted: true }]
  await untyped.upsert(rows)
  const fields: string[] = ['title', 'unlisted']
  const search: SearchOptions = { limit: 1, fields }
  const hits: Hit<Note>[] = await (await ensure<Note>(db, 'released', options)).search([1, 2], search)
  assert.deepEqual(hits, [{ id: 1, score: 0, row: { id: 1, title: 'one' } }])
  const row: Note | undefined = await first(reopen<Note>(db, 'released'), {
    filter: 'unlisted == true',
    fields,
  })
  assert.equal(row?.title, 'two')
  const widened: Collection = db.tables.get<{ id: number; title: string }>('released')
  const [named] = ['released'].map((name) => db.tables.get<Note>(name))
  assert.deepEqual<Note[] | undefined>(await named?.get(ids), [{ id: 1, vector: [1, 2], title: 'one' }])
  // @ts-expect-error A Date in the row type would be returned as a string.
  const dated: Collection<Dated> = await db.tables.create<Dated>('released', options)
  await dated.insert([{ id: 3, vector: [0, 0], at: new Date(0) }])
  // @ts-expect-error The same holds for a handle on an existing table.
  const events: Dated[] = await db.tables.get<Dated>('released').get([3])
  assert.deepEqual(
    events.map(({ at }) => new Date(at)),
    [new Date(0)],
  )
  await widened.deleteMany({ filter: 'id in {ids}', values: { ids } })
  assert.equal(await widened.count(), 2)

  const step: number | bigint = ids.length > 1 ? 1 : 2n
  const count: number | bigint = await db.keys.increment('released', step)
  assert.equal(count, 2)
  const next = await db.keys.increment('released')
  assert.equal(typeof next === 'bigint' ? next.toString() : next.toFixed(), '3')
  const reply: CommandReply = await db.keys.command('GET', 'released')
  const bytes: Uint8Array | null = await db.keys.getBytes('released')
  assert.deepEqual([reply, bytes?.[0]], ['3', 0x33])
}
