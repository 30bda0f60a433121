/** Types that programs derive from the API's signatures. A new overload or type parameter can break them although every call compiles. */
import type {
  Collection,
  Database,
  ShardedCollection,
  ShardedOptions,
  TypedCollection,
  TypedOptions,
} from 'holdfast'

type Options = { readonly schema: { readonly title: 'string' } }
type Sharded = Options & { readonly shardBy: 'title' }
type Note = { id: number; title: string }
type Same<Left, Right> =
  (<T>() => T extends Left ? 1 : 0) extends <T>() => T extends Right ? 1 : 0 ? true : false
type AllTrue<Checks extends true[]> = Checks

declare const db: Database
declare const notes: TypedCollection<Options>
declare const create: typeof db.tables.create<Options>
declare const get: typeof db.tables.get<Options>

const instantiated = async (options: Options) => [await create('t', options), get('t', options)]
const generic = async <O extends TypedOptions>(options: O): Promise<TypedCollection<O>[]> => [
  await db.tables.create('t', options),
  db.tables.get('t', options),
]

export type SinceRelease6 = AllTrue<
  [
    Same<Awaited<ReturnType<typeof instantiated>>, TypedCollection<Options>[]>,
    Same<Awaited<ReturnType<typeof generic<Options>>>, TypedCollection<Options>[]>,
    Same<ReturnType<typeof db.tables.create>, Promise<Collection<object>>>,
    Same<Parameters<typeof db.tables.get>, [name: string]>,
    Same<ReturnType<typeof db.transaction<number>>, Promise<number>>,
    Same<Parameters<ReturnType<typeof db.queues.get<Note>>['add']>[0], Note>,
    Same<ReturnType<typeof notes.insert>, Promise<number[]>>,
    Same<ReturnType<typeof notes.upsert>, Promise<number[]>>,
    Same<ReturnType<typeof notes.update>, Promise<number>>,
    Same<ReturnType<typeof notes.delete>, Promise<number | null>>,
    Same<Awaited<ReturnType<typeof notes.query<'title'>>>, Note[]>,
  ]
>

const sharded = async (options: Sharded) =>
  [
    await db.tables.create('t', options),
    await db.tables.create<Sharded>('t', options),
    db.tables.get<Sharded>('t', options),
  ] as const
const widened = (options: ShardedOptions) => db.tables.get('t', options)
const inline = () => db.tables.get('t', { schema: { title: 'string' }, shardBy: 'title' })
const genericSharded = async <O extends ShardedOptions>(options: O): Promise<ShardedCollection<O>[]> => [
  await db.tables.create('t', options),
  db.tables.get('t', options),
]

export type SinceRelease7 = AllTrue<
  [
    Same<Awaited<ReturnType<typeof sharded>>[0], ShardedCollection<Sharded>>,
    Same<Awaited<ReturnType<typeof sharded>>[1], ShardedCollection<Sharded>>,
    Same<Awaited<ReturnType<typeof sharded>>[2], ShardedCollection<Sharded>>,
    Same<ReturnType<typeof widened>, ShardedCollection<ShardedOptions>>,
    Same<ReturnType<typeof inline>, ShardedCollection<Pick<Sharded, keyof Sharded>>>,
    Same<Awaited<ReturnType<typeof genericSharded<Sharded>>>, ShardedCollection<Sharded>[]>,
  ]
>
