/** The types of `db.keys`. */
import type { Revision } from './atomic-types.ts'
import type { Json, WithTextDates } from './schema-types.ts'
import type { Argument, CommandReply, ReadOptions } from './value-types.ts'
import type { WriteOptions } from './write-types.ts'

export type CommandOptions = {
  /** Drops an unsent command, or ends the wait of a blocking one. The call then rejects with the signal's reason. No element is lost. */
  readonly signal?: AbortSignal | null | undefined
}

export type SetOptions = WriteOptions & {
  /** Time to live. Without it the key does not expire. */
  readonly ttlMs?: number
  readonly onlyIf?: 'absent' | 'present'
}

/**
 * The keys of a database: `db.keys`.
 *
 * Calls take effect in the order in which they are made. A write is durable when its promise resolves.
 */
export interface Keys extends KeyReplies<string> {
  /** Variants of the methods that return text, which return bytes instead. */
  readonly bytes: KeyReplies<Uint8Array>
  /** The same as `bytes.get`. */
  getBytes(key: Argument, options: ReadOptions): Promise<Uint8Array | null>
  getBytes(key: Argument): Promise<Uint8Array | null>
  /**
   * Parses the value as JSON. `Value` is not checked against it.
   *
   * @example
   * const user = await db.keys.getJson<{ name: string }>('user:7')
   * @throws `WRONGTYPE` if the value is not JSON.
   */
  getJson<Value = Json>(key: Argument, options: ReadOptions): Promise<WithTextDates<Value> | null>
  getJson<Value = Json>(key: Argument): Promise<WithTextDates<Value> | null>
  /**
   * As `set`, with the JSON text of the value; see {@link Json}.
   *
   * @example
   * await db.keys.setJson('user:7', { name: 'Ada' })
   * @throws `parameterInvalid` for a value that JSON would lose, such as NaN or a Map.
   */
  setJson(key: Argument, value: unknown, options?: SetOptions): Promise<boolean>
  /**
   * Stores a string, as SET does. Resolves with false if `onlyIf` prevented the write.
   *
   * @example
   * const isFirst = await db.keys.set('seen:7', 1, { ttlMs: 60_000, onlyIf: 'absent' })
   * @throws `ERR` if `ttlMs` is not a positive integer, or the value exceeds the `max-value-size` setting.
   */
  set(key: Argument, value: Argument, options?: SetOptions): Promise<boolean>
  /**
   * Deletes keys of any type, and resolves with the number that existed.
   *
   * @example
   * await db.keys.delete('{user7}:name', '{user7}:email')
   * @throws `CROSSSLOT` if the keys are in different groups.
   */
  delete(...keys: Argument[]): Promise<number>
  /**
   * Tests whether a key of any type exists.
   *
   * @example
   * const isKnown = await db.keys.has('user:7')
   */
  has(key: Argument, options: ReadOptions): Promise<boolean>
  has(key: Argument): Promise<boolean>
  /**
   * Returns the key's revision, for `atomic().check()`. Call it before reading the value that the commit depends on.
   *
   * @example
   * const revision = await db.keys.revision('user:7')
   */
  revision(key: Argument, options: ReadOptions): Promise<Revision>
  revision(key: Argument): Promise<Revision>
  /**
   * Adds `by` (default: 1) to an integer; a missing key counts as 0. Resolves with the new value, as a bigint beyond 2^53.
   *
   * @example
   * const visits = await db.keys.increment('visits')
   * @throws `ERR` if the value is not an integer or would overflow 64 bits; `WRONGTYPE` if the key is not a string.
   */
  increment(key: Argument, by?: number | bigint, options?: WriteOptions): Promise<number | bigint>
  /**
   * Sets a key's time to live. Resolves with false if the key does not exist.
   *
   * @example
   * await db.keys.expire('session:7', 3_600_000)
   * @throws `ERR` if `ttlMs` is not an integer.
   */
  expire(key: Argument, ttlMs: number, options?: WriteOptions): Promise<boolean>
  /**
   * Sets fields of a hash, and resolves with the number of new ones.
   *
   * @example
   * await db.keys.setFields('cart:7', { apples: 3 })
   * @throws `WRONGTYPE` if the key is not a hash.
   */
  setFields(
    key: Argument,
    fields: Readonly<Record<string, Argument>>,
    options?: WriteOptions,
  ): Promise<number>
}

/** The methods that `db.keys` shares with `db.keys.bytes`. `Text` is the type of the strings in a reply. */
export interface KeyReplies<Text> {
  /**
   * The value of a string, or null if the key does not exist.
   *
   * @example
   * const greeting = await db.keys.get('greeting')
   * @throws `WRONGTYPE` if the key is not a string.
   */
  get(key: Argument, options: ReadOptions): Promise<Text | null>
  get(key: Argument): Promise<Text | null>
  /**
   * All fields of a hash; empty if the key does not exist.
   *
   * @example
   * const { apples } = await db.keys.getFields('cart:7')
   * @throws `WRONGTYPE` if the key is not a hash.
   */
  getFields(key: Argument, options: ReadOptions): Promise<Record<string, Text>>
  getFields(key: Argument): Promise<Record<string, Text>>
  /**
   * Iterates over the keys that match a glob pattern, with the guarantees of SCAN.
   *
   * @example
   * for await (const key of db.keys.scan('{tenant7}:*')) console.log(key)
   */
  scan(pattern?: string | Uint8Array, options?: ReadOptions): AsyncIterable<Text>
  /**
   * Runs any Redis command that reads or writes keys. A blocking command delays no other call.
   *
   * @example
   * await db.keys.command('RPUSH', 'tasks', 'first')
   * const reply = await db.keys.command('BLPOP', 'tasks', 0, { signal: AbortSignal.timeout(5_000) })
   * @throws The prefix of the error reply, such as `ERR` or `WRONGTYPE`; `parameterInvalid` for a connection or server
   * command.
   */
  command(name: string, ...args: Argument[] | [...Argument[], CommandOptions]): Promise<CommandReply<Text>>
  /**
   * Runs commands as MULTI and EXEC do: a command that fails yields its error, and the others still apply.
   *
   * @example
   * const [count] = await db.keys.transaction([['INCR', 'hits'], ['EXPIRE', 'hits', 60]])
   * @throws `CROSSSLOT` if the keys are in different groups.
   */
  transaction(commands: readonly (readonly Argument[])[]): Promise<(CommandReply<Text> | Error)[]>
}
