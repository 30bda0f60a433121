/**
 * Implements `tx.keys` for one attempt. A key may change before the commit, so each read adds a check of the key's
 * revision to it. Each write adds a command, and is remembered here so that later reads see it.
 */
import type { Argument, Keys } from '../../api/api.ts'
import { invalidArgument, isPlainObject } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { toJsonText } from '../../api/json-text.ts'
import type { TransactionKeys } from '../../api/transaction-types.ts'
import { type ByteString, bytesToBuffer, bytesToUtf8 } from '../../base/bytes.ts'
import { narrow } from '../../state/tables/values/exact-json.ts'
import type { AtomicBuilder } from '../atomic.ts'
import { copyOf } from '../copy-values.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { checkWrittenKey, createKeys, encodeArgument, encodeCommand, parseValue } from '../keys.ts'
import { keysOverwrittenBy } from './blind-writes.ts'
import type { Touched } from './touched-rows.ts'

/**
 * What the attempt has written to one key. `text` replaces the stored value, and null deletes it. `fields` are the hash
 * fields that were set afterwards.
 */
type OwnKey = {
  readonly text?: ByteString | null
  readonly fields?: Map<string, string>
}

/** The reads and writes of keys in one attempt. The caller must run one method at a time. */
export class KeyChanges implements Omit<TransactionKeys, 'setJson'> {
  readonly #transport: Pick<HandleTransport, 'call'>
  readonly #keys: Keys
  readonly #commit: AtomicBuilder
  readonly #touched: Touched
  readonly #own = new Map<ByteString, OwnKey>()
  readonly #revisions = new Map<ByteString, number | null>()
  /** The keys whose first read followed a write of the attempt. */
  #readAfterWrite: Set<ByteString> | undefined
  /** For each argument of a `tx.command()`, the commands that may have changed a key of that name. */
  readonly #mentions = new Map<ByteString, ByteString[][]>()
  readonly #commandKeys = new Map<ByteString[], ReadonlySet<ByteString>>()

  constructor(transport: Pick<HandleTransport, 'call'>, keys: Keys, commit: AtomicBuilder, touched: Touched) {
    this.#transport = transport
    this.#keys = keys
    this.#commit = commit
    this.#touched = touched
  }

  /** Copies the arguments of a call that runs later, so that the caller can reuse them. */
  bind(name: keyof TransactionKeys, given: readonly unknown[]): () => Promise<unknown> {
    if (name === 'setJson') {
      const [key, value, options] = given
      return this.bind('set', [key, toJsonText(value, 'the value'), options])
    }
    const copyBytes = (value: unknown): unknown => (ArrayBuffer.isView(value) ? copyOf(value) : value)
    const args = given.map((one) =>
      isPlainObject(one)
        ? Object.fromEntries(Object.entries(one).map(([field, value]) => [field, copyBytes(value)]))
        : copyBytes(one),
    )
    return () => Reflect.apply(this[name], this, args) as Promise<unknown>
  }

  async getBytes(key: Argument): Promise<Uint8Array | null> {
    const { text, fields } = await this.#ownKey(key)
    if (fields !== undefined) throw wrongType()
    if (text === undefined) return this.#read(key, () => this.#keys.getBytes(key))
    return text === null ? null : bytesToBuffer(text)
  }

  async get(key: Argument): Promise<string | null> {
    const bytes = await this.getBytes(key)
    return bytes && bytesToUtf8(encodeArgument(bytes))
  }

  async getJson<T>(key: Argument): Promise<T | null> {
    return parseValue(await this.get(key)) as T | null
  }

  async getFields(key: Argument): Promise<Record<string, string>> {
    const { text, fields = [] } = await this.#ownKey(key)
    if (typeof text === 'string') throw wrongType()
    const stored = text === null ? null : await this.#read(key, () => this.#keys.getFields(key))
    return { ...stored, ...Object.fromEntries(fields) }
  }

  async has(key: Argument): Promise<boolean> {
    const { text, fields } = await this.#ownKey(key)
    return (fields ?? (text === undefined ? await this.#read(key, async () => true) : text)) !== null
  }

  async set(key: Argument, value: Argument, options?: { readonly ttlMs?: number }): Promise<void> {
    this.#commit.set(key, value, options)
    this.#write(key, { text: encodeArgument(value) })
  }

  async setFields(key: Argument, given: Readonly<Record<string, Argument>>): Promise<void> {
    if (!isPlainObject(given)) throw invalidArgument('setFields() takes an object of fields')
    const entries = Object.entries(given)
    if (entries.length === 0) return
    this.#commit.command('hset', checkWrittenKey(key), ...entries.flat())
    const own = this.#own.get(encodeArgument(key))
    const fields = own?.fields ?? new Map<string, string>()
    for (const [name, value] of entries) fields.set(name, bytesToUtf8(encodeArgument(value)))
    this.#write(key, { ...own, fields })
  }

  async delete(...keys: Argument[]): Promise<void> {
    for (const key of keys) {
      this.#commit.delete(key)
      this.#write(key, { text: null })
    }
  }

  async increment(key: Argument, by: number | bigint = 1): Promise<number | bigint> {
    const operands = [(await this.get(key)) ?? '0', String(by)]
    if (!operands.every((text) => /^-?\d{1,19}$/.test(text)))
      throw new HoldfastError({ code: 'ERR', message: 'the value or the increment is not an integer' })
    const sum = operands.reduce((total, text) => total + BigInt(text), 0n)
    this.#commit.command('incrby', checkWrittenKey(key), by)
    this.#write(key, { text: String(sum) })
    return narrow(sum)
  }

  command(name: string, args: readonly Argument[]): void {
    this.#commit.command(name, ...args)
    const words = encodeCommand([name, ...args])
    for (const word of new Set(words.slice(1))) {
      const commands = this.#mentions.get(word) ?? []
      commands.push(words)
      this.#mentions.set(word, commands)
    }
    if (this.#touched.read.has(`key ${words[1]}`)) this.#touched.written.add(`key ${words[1]}`)
  }

  /** Whether the attempt overwrites the key without reading it first (blind-writes.ts). */
  async writesBlindly(name: ByteString): Promise<boolean> {
    if (this.#revisions.has(name)) return this.#readAfterWrite?.has(name) === true
    if (this.#own.has(name)) return true
    for (const command of this.#mentions.get(name) ?? [])
      if (keysOverwrittenBy(command, await this.#keysOf(command)).includes(name)) return true
    return false
  }

  #write(key: Argument, own: OwnKey): void {
    const name = encodeArgument(key)
    if (own.fields === undefined) this.#mentions.delete(name)
    this.#own.set(name, own)
    this.#touched.written.add(`key ${name}`)
  }

  async #ownKey(key: Argument): Promise<OwnKey> {
    const name = encodeArgument(key)
    for (const command of this.#mentions.get(name) ?? [])
      if ((await this.#keysOf(command)).has(name))
        throw invalidArgument(
          'an earlier tx.command() may change the key, and runs only in the commit; read the key first',
        )
    return this.#own.get(name) ?? {}
  }

  /** Asks the node which arguments of a command are keys. */
  async #keysOf(command: ByteString[]): Promise<ReadonlySet<ByteString>> {
    const keys = this.#commandKeys.get(command) ?? new Set(await this.#transport.call('commandKeys', command))
    this.#commandKeys.set(command, keys)
    return keys
  }

  /**
   * Runs `read`, and makes the commit check the key's revision. A key that was absent at its first read always reads as
   * null, because its check would not notice a value that was set and deleted again.
   */
  async #read<Value>(key: Argument, read: () => Promise<Value>): Promise<Value | null> {
    const name = encodeArgument(key)
    const check = async (): Promise<void> => {
      if (this.#revisions.has(name)) return
      const revision = await this.#keys.revision(key)
      this.#revisions.set(name, revision)
      if (this.#own.has(name)) (this.#readAfterWrite ??= new Set()).add(name)
      this.#commit.check(key, revision)
      this.#touched.read.add(`key ${name}`)
    }
    // Key calls take effect in call order, so the revision is not newer than the value.
    const [checked, value] = [check(), read()]
    await Promise.allSettled([checked, value])
    await checked
    return this.#revisions.get(name) === null ? null : value
  }
}

/**
 * Reads for an attempt that has reserved keys. In the handle's call order they could queue behind a write that waits for that
 * reservation, so they keep only their own order.
 */
export function unorderedKeys(transport: HandleTransport): Keys {
  const isUnordered = true
  let idle: Promise<unknown> = Promise.resolve()
  const call = (operation: 'revision' | 'command', argument: never): Promise<unknown> => {
    const reply = idle.then(() =>
      operation === 'revision'
        ? transport.call(operation, argument, isUnordered)
        : transport.call('unorderedCommand', argument),
    )
    idle = Promise.allSettled([reply])
    return reply
  }
  return createKeys({ ...transport, call: call as unknown as HandleTransport['call'] })
}

function wrongType(): HoldfastError {
  return new HoldfastError({
    code: 'WRONGTYPE',
    message: 'the transaction has written another type of value to the key',
  })
}
