/** The tables of the random statements, their schema changes, and the values that their fields take. */
import { DATES, DOUBLES, IDS, LONGS } from '../../../sim/library/row-rounds.ts'
import type { Collections, Id } from '../../../src/index.ts'

type Schema = Readonly<Record<string, string>>

export type Table = {
  readonly name: string
  /** Who declares the fields. A `dynamic` table stores them as JSON. */
  readonly origin: 'library' | 'dynamic' | 'milvus'
  readonly ids: readonly Id[]
  /** The options of `create` and of a typed handle. */
  readonly options: {
    readonly schema: Schema
    readonly id?: 'string' | 'auto'
    readonly shardBy?: 'tenant' | 'id'
    readonly defaults?: object
    readonly [option: string]: unknown
  }
}

const INTEGER_IDS = [...IDS, 2, 3, 4, 5]
/** U+FF5E sorts before an astral character in UTF-8, and after it in UTF-16. */
export const STRINGS = ['', 'a', 'A', 'ab', 'a\0', '1', 'é', '日本', '～', '😀', '\ufffd', `"%_\\'`]
/** Each shares its encoding with another value, or has none. */
export const ILL_FORMED = ['\ud800', 'a\udc00']
/** Views keep values of 512 bytes or more in files. */
const LONG_STRINGS = ['x'.repeat(511), 'é'.repeat(256), 'long 😀 '.repeat(7_000)]
export const TENANTS = ['a', 'é', '😀']
/** Every unique constraint includes one of these, and at most `tenant` besides. */
export const UNIQUE_FIELDS = ['email', 'slug', 'handle', 'code']

/** By field name, or else by type. */
export const VALUES: Readonly<Record<string, readonly unknown[]>> = {
  string: [...STRINGS, ...STRINGS, ...ILL_FORMED, ...LONG_STRINGS],
  integer: [0, -0, 1, 2, 3, -1, 2 ** 31, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER],
  bigint: [...LONGS, 7],
  number: [...DOUBLES, -0, Number.MAX_VALUE],
  boolean: [true, false],
  date: DATES.map((text) => new Date(text)),
  bytes: [new Uint8Array(0), Uint8Array.of(0, 255, 128), Buffer.from('é'), new Uint8Array(700).fill(200)],
  json: [
    ...[1, 2, 1.5, 'a', '😀', true, null, [1]].map((k) => ({ k })),
    ...[{}, [], [1, [null]], 'a', '1', 0, -0, 1e21, false],
    { z: new Date(0), absent: undefined, é: { big: 2 ** 63, zero: -0 } },
    { k: 2, long: LONG_STRINGS[1] },
    { k: ILL_FORMED[0] },
    JSON.parse('{"__proto__":{"k":1}}'),
  ],
  'string[]': [[], ['a'], ['a', 'a', ''], ['😀', 'é'], STRINGS, LONG_STRINGS.slice(0, 2), ILL_FORMED],
  'integer[]': [[], [1], [1, 2, -0], [Number.MIN_SAFE_INTEGER]],
  'number[]': [[], [0.1, -0], DOUBLES],
  'boolean[]': [[], [true], [false, true]],
  vector: [[1, 0], [0.1, -0], [-3, 1e-40], Float32Array.of(0.5, 2)],
  text: ['', 'Raft elects a leader', 'leaders 😀 écrivent', 'the log '.repeat(100)],
  tenant: TENANTS,
  n: [0, 1, 2, 3, 4, 5],
  int8: [0, 1, 127, -128],
  float: [0, -0, 0.1, 2 ** 24 + 1, 3e38],
  // No row expires while the test runs.
  expires: ['2001-01-01', '2201-01-01', '2202-01-01'].map((text) => new Date(text)),
}

const COMMON = { tenant: 'string', n: 'integer' }
const SCALARS = { s: 'string?', i: 'integer?', big: 'bigint?', x: 'number?', flag: 'boolean?', at: 'date?' }
const ARRAYS = { tags: 'string[]?', counts: 'integer[]?', scores: 'number[]?', bits: 'boolean[]?' }
const MILVUS = { dimension: 2, schema: { int8: 'integer?', float: 'number?', s: 'string?', meta: 'json?' } }

export function table(name: string, options: Table['options'], origin: Table['origin'] = 'library'): Table {
  const ids = { integer: INTEGER_IDS, string: STRINGS, auto: [-1, -2, -3, -4] }[options.id ?? 'integer']
  return { name, origin, ids, options: { ...options, schema: { ...COMMON, ...options.schema } } }
}

const altered = (schema: Schema, options = {}): Table => table('altered', { schema, ...options })

export const TABLES: readonly Table[] = [
  table('scalars', { schema: SCALARS, indexes: ['s', 'big', 'x', 'at', ['tenant', 'n'], ['flag', 'i']] }),
  table('wide', { id: 'string', schema: { ...SCALARS, ...ARRAYS, meta: 'json?', blob: 'bytes?' } }),
  table('users', {
    id: 'string',
    schema: {
      email: 'string?',
      slug: 'string?',
      code: 'bigint?',
      role: 'string',
      i: 'integer?',
      at: 'date',
      meta: 'json',
    },
    defaults: { role: 'é', i: 7, at: new Date(1), meta: { k: 1 } },
    unique: ['email', 'code', ['tenant', 'slug']],
  }),
  table('generated', {
    id: 'auto',
    schema: { serial: 'integer', slug: 'string?', at: 'date?' },
    unique: ['slug'],
  }),
  table('documents', {
    schema: { tags: 'string[]', meta: 'json?', blob: 'bytes' },
    dimension: 2,
    optionalVector: true,
    analyzer: 'english',
    indexes: ['tags', 'meta["k"]', 'n'],
  }),
  table('expiring', {
    schema: { expires: 'date?', slug: 'string?' },
    expiryField: 'expires',
    unique: ['slug'],
  }),
  altered({ slug: 'string?', i: 'integer?', s: 'string?' }, { unique: ['slug'], indexes: ['i'] }),
  table('dynamic', { schema: { ...SCALARS, tags: 'string[]?', meta: 'json?' } }, 'dynamic'),
  table('by_tenant', {
    shardBy: 'tenant',
    schema: { slug: 'string?', big: 'bigint?' },
    unique: [['tenant', 'slug']],
  }),
  table('by_id', { shardBy: 'id', id: 'string', schema: { s: 'string?' } }),
  table('partitions', MILVUS, 'milvus'),
  table('partition_key', MILVUS, 'milvus'),
]

/** By table, the fields that store their default in place of a null. */
export const NULLS_TAKE_DEFAULT: Readonly<Record<string, readonly string[]>> = {
  users: ['role', 'at', 'meta'],
  altered: ['big'],
  partitions: ['s'],
  partition_key: ['s'],
}

/** Statements keep using the earlier definitions too, as a previous deployment would. */
export const SCHEMA_CHANGES: readonly {
  apply(collections: Collections): Promise<unknown>
  readonly after: Table
}[] = [
  {
    async apply(collections) {
      await collections.addField('altered', 'big', 'bigint', { default: 5n })
      await collections.addField('altered', 'at', 'date?')
    },
    after: altered({ slug: 'string?', i: 'integer?', s: 'string?', big: 'bigint', at: 'date?' }),
  },
  {
    async apply(collections) {
      await collections.renameField('altered', 'slug', 'handle')
      await collections.renameField('altered', 'i', 'total')
    },
    after: altered({ handle: 'string?', total: 'integer?', s: 'string?', big: 'bigint', at: 'date?' }),
  },
  {
    apply: (collections) => collections.dropField('altered', 's'),
    after: altered({ handle: 'string?', total: 'integer?', big: 'bigint', at: 'date?' }),
  },
]

/** The type of each field except `id`. */
export function fieldsOf({ options }: Table): Schema {
  return {
    ...options.schema,
    ...('dimension' in options && { vector: 'optionalVector' in options ? 'vector?' : 'vector' }),
    ...('analyzer' in options && { text: 'string' }),
  }
}
