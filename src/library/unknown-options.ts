/**
 * Refuses a misspelled option of the calls that would otherwise ignore it, because they pass on only the options that they
 * know. All other calls check their own, with `checkOptions`.
 */
import type { Collection, Collections, Database, KeyReplies, Keys, Snapshots } from '../api/api.ts'
import { CREATE_OPTIONS, refuseUnknownOptions } from '../api/arguments.ts'
import type { Queue } from '../api/queue-types.ts'
import type { TransactionKeys } from '../api/transaction-types.ts'

/** The parameters of up to four overloads. */
type ParametersOf<Method> = Method extends {
  (...args: infer A): unknown
  (...args: infer B): unknown
  (...args: infer C): unknown
  (...args: infer D): unknown
}
  ? A | B | C | D
  : never
type NamesAt<Args, At extends number> = Args extends { readonly [Key in `${At}`]?: infer Options }
  ? keyof NonNullable<Options>
  : never
type Rule<Method, At extends number = 0 | 1 | 2 | 3> = At extends unknown
  ? readonly [position: At, known: Record<NamesAt<ParametersOf<Method>, At>, true>]
  : never
/**
 * For each method, the position of its options argument and the known names. A rule does not compile unless it lists
 * every option of the method's type.
 */
type Rules<Handle> = { readonly [Name in keyof Handle]?: Rule<Handle[Name]> }
type AnyRules = Readonly<Record<string, readonly [position: number, known: object]>>
export type Method = (...args: unknown[]) => unknown

const NONE = {}
const READ = { signal: true } as const
const WRITE = READ
const REPLIES: Rules<KeyReplies<string>> = {
  get: [1, READ],
  getFields: [1, READ],
  scan: [1, READ],
  transaction: [1, NONE],
}

type Handles = {
  db: Database
  keys: Keys
  'keys.bytes': KeyReplies<string>
  'tx.keys': TransactionKeys
  collections: Collections
  collection: Collection
  /** The writes that a table has in a transaction too. */
  rows: Collection
  queue: Queue
  snapshots: Snapshots
}
export type HandleKind = keyof Handles

const RULES: { readonly [Kind in HandleKind]: Rules<Handles[Kind]> } = {
  db: { publish: [2, NONE] },
  keys: {
    ...REPLIES,
    getBytes: [1, READ],
    getJson: [1, READ],
    has: [1, READ],
    revision: [1, READ],
    increment: [2, WRITE],
    expire: [2, WRITE],
    setFields: [2, WRITE],
  },
  'keys.bytes': REPLIES,
  'tx.keys': {
    get: [1, NONE],
    getBytes: [1, NONE],
    getJson: [1, NONE],
    getFields: [1, NONE],
    has: [1, NONE],
    increment: [2, NONE],
    setFields: [2, NONE],
  },
  collections: {
    get: [1, { ...CREATE_OPTIONS, onUpdate: true, validate: true }],
    list: [0, READ],
    describe: [1, READ],
    aliases: [0, READ],
    drop: [1, NONE],
    setAlias: [2, NONE],
    dropAlias: [1, NONE],
  },
  rows: {
    insert: [1, { onConflict: true, returning: true, ...WRITE }],
    upsert: [1, { by: true, update: true, returning: true, ...WRITE }],
    update: [2, { limit: true, returning: true, ...WRITE }],
    updateMany: [2, { limit: true, returning: true, ...WRITE }],
    deleteMany: [1, { limit: true, returning: true, ...WRITE }],
    delete: [1, { limit: true, returning: true, ...WRITE }],
  },
  collection: {
    createIndex: [1, { unique: true, ignoreCase: true, where: true }],
    dropIndex: [1, { unique: true, permanent: true, ignoreCase: true, where: true }],
    listIndexes: [0, READ],
    load: [0, NONE],
    release: [0, NONE],
  },
  queue: {
    get: [1, READ],
    scan: [1, READ],
    settings: [0, READ],
    stats: [0, READ],
    schedules: [0, READ],
    retry: [1, NONE],
    remove: [1, NONE],
    clear: [1, NONE],
    unschedule: [1, NONE],
  },
  snapshots: {
    list: [1, READ],
    describe: [2, READ],
    job: [1, READ],
    jobs: [0, READ],
    drop: [2, NONE],
    unpin: [1, NONE],
    startRestore: [2, { replace: true, allowSchemaChange: true }],
    cancel: [1, NONE],
  },
}

/** Throws if the arguments of a method have an option that it does not know. */
export function checkUnknownOptions(kind: HandleKind, method: string, args: readonly unknown[]): void {
  const rule = (RULES[kind] as AnyRules)[method]
  if (rule !== undefined && args[rule[0]] !== undefined)
    refuseUnknownOptions(`${method}()`, args[rule[0]], Object.keys(rule[1]))
}

/** Returns a method that checks its options first. It rejects with the error, except for `scan`, which returns no promise. */
export function withOptionCheck(kind: HandleKind, name: string, method: Method): Method {
  if (!Object.hasOwn(RULES[kind], name)) return method
  return (...args) => {
    try {
      checkUnknownOptions(kind, name, args)
    } catch (error) {
      if (name === 'scan') throw error
      return Promise.reject(error as Error)
    }
    return method(...args)
  }
}
