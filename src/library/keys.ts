/** The typed key API: each method is one Redis command. */

import { Buffer } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import type { Argument, CommandReply, KeyReplies, Keys, ReadOptions, SetOptions } from '../api/api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { toJsonText } from '../api/json-text.ts'
import { errorOf } from '../api/reply-error.ts'
import { type ByteString, bufferToBytes, bytesToBuffer, bytesToUtf8, utf8ToBytes } from '../base/bytes.ts'
import { isError, type Reply } from '../state/keys/reply.ts'
import { QUEUE_GUARD } from '../state/keys/types/queue/queue-limits.ts'
import { parseExactJson } from '../state/tables/values/exact-json.ts'
import { abortable, droppable, signalOf } from './abortable.ts'
import { runCommand } from './blocking-commands.ts'
import type { HandleTransport } from './handle-policy.ts'
import { trace } from './tracing.ts'
import type { Transport } from './transport.ts'

const SCAN_PAGE_KEYS = 5_000

export function createKeys(thread: HandleTransport): Keys {
  const send = async (args: readonly Argument[], options?: unknown): Promise<Reply> =>
    orThrow(await droppable(thread, options).call('command', encodeCommand(args)))
  const run = async <Result extends CommandReply>(
    args: readonly Argument[],
    options?: unknown,
  ): Promise<Result> => decodeReply(await send(args, options)) as Result
  const set: Keys['set'] = async (key, value, options = {}) =>
    (await send(['set', checkWrittenKey(key), value, ...setFlags(options), QUEUE_GUARD], options)) !== null
  const texts = createKeyReplies(thread, bytesToUtf8)
  const bytes = createKeyReplies<Uint8Array>(thread, bytesToBuffer)
  return {
    ...texts,
    bytes,
    getBytes: (key: Argument, options?: ReadOptions) => bytes.get(key, options ?? {}),
    getJson: async (key: Argument, options?: ReadOptions) =>
      parseValue(await texts.get(key, options ?? {})) as never,
    set,
    setJson: async (key, value, options) => set(key, toJsonText(value, 'the value'), options),
    delete: async (...keys) => (keys.length === 0 ? 0 : run<number>(['del', ...keys])),
    has: async (key: Argument, options?: ReadOptions) =>
      (await sendCommand(thread, ['exists', key], options)) === 1,
    revision: async (key: Argument, options?: ReadOptions) =>
      orThrow(await abortable(thread, options).call('revision', encodeArgument(key))) as number | null,
    increment: async (key, by = 1, options?: unknown) =>
      run<number | bigint>(['incrby', checkWrittenKey(key), integer('the increment', by)], options),
    expire: async (key, ttlMs, options) =>
      (await send(['pexpire', key, integer('ttlMs', ttlMs), QUEUE_GUARD], options)) === 1,
    async setFields(key, fields, options) {
      if (!isPlainObject(fields)) throw invalidArgument('setFields() takes an object of fields')
      const pairs = Object.entries(fields).flat()
      return pairs.length === 0 ? 0 : run<number>(['hset', checkWrittenKey(key), ...pairs], options)
    },
  }
}

function createKeyReplies<Text>(thread: Transport, toText: (bytes: ByteString) => Text): KeyReplies<Text> {
  const decode = (reply: Reply): CommandReply<Text> => decodeWith(reply, toText)
  return {
    get: async (key: Argument, options?: ReadOptions) =>
      decode(await sendCommand(thread, ['get', key], options)) as Text | null,
    async getFields(key: Argument, options?: ReadOptions) {
      const flat = decodeWith(
        await sendCommand(thread, ['hgetall', key], options),
        (bytes) => bytes,
      ) as ByteString[]
      return Object.fromEntries(
        flat.flatMap((name, at) =>
          at % 2 === 0 ? [[bytesToUtf8(name), toText(flat[at + 1] as ByteString)]] : [],
        ),
      )
    },
    async *scan(pattern = '*', options = {}) {
      const signal = signalOf(options)
      let cursor: ByteString = '0'
      do {
        const args: Argument[] = ['scan', cursor, 'match', pattern, 'count', SCAN_PAGE_KEYS]
        const page = await trace('keys.scan', undefined, () => sendCommand(thread, args, options))
        const [next, keys] = page as [ByteString, ByteString[]]
        for (const key of keys) {
          signal?.throwIfAborted()
          yield toText(key)
        }
        cursor = next
      } while (cursor !== '0')
    },
    async command(...args) {
      const last = args.at(-1)
      const hasOptions = isPlainObject(last)
      if (hasOptions) checkOptions('command()', last, ['signal'])
      const words = encodeCommand((hasOptions ? args.slice(0, -1) : args) as Argument[])
      return decode(orThrow(await runCommand(thread, words, hasOptions ? signalOf(last) : undefined)))
    },
    async transaction(commands) {
      if (!Array.isArray(commands)) throw invalidArgument('transaction() takes an array of commands')
      const replies = orThrow(
        await thread.call('transaction', commands.map(encodeCommand)),
      ) as readonly Reply[]
      return replies.map((reply) => (isError(reply) ? errorOf(reply) : decode(reply)))
    },
  }
}

async function sendCommand(
  thread: Transport,
  args: readonly Argument[],
  options?: ReadOptions,
): Promise<Reply> {
  return orThrow(await abortable(thread, options).call('command', encodeCommand(args)))
}

/**
 * Returns the key, or throws if it has an unpaired surrogate. Like other Redis clients, the library
 * encodes all of those as U+FFFD, so different keys could collide.
 */
export function checkWrittenKey(key: Argument): Argument {
  if (typeof key === 'string' && !key.isWellFormed())
    throw invalidArgument(
      'a key has an unpaired surrogate, which UTF-8 cannot encode, so it may overwrite another key; cut strings between code points, or pass key.toWellFormed()',
    )
  return key
}

export function parseValue(text: string | null): unknown {
  try {
    return text === null ? null : parseExactJson(text, { isAnyDepth: true })
  } catch (cause) {
    const hint = 'Read it with get(), or replace it with setJson().'
    throw new HoldfastError(
      { code: 'WRONGTYPE', message: 'the value of the key is not JSON', hint },
      { cause },
    )
  }
}

function setFlags(options: SetOptions): Argument[] {
  checkOptions('set()', options, ['ttlMs', 'onlyIf', 'signal'])
  const { ttlMs, onlyIf } = options
  const refusal = ttlMs === undefined ? null : refuseTtl(ttlMs)
  if (refusal !== null) throw refusal
  const expiry = ttlMs === undefined ? [] : ['px', ttlMs]
  if (onlyIf === undefined) return expiry
  if (onlyIf !== 'absent' && onlyIf !== 'present')
    throw invalidArgument("onlyIf must be 'absent' or 'present'")
  return [...expiry, onlyIf === 'absent' ? 'nx' : 'xx']
}

/**
 * Returns an error unless the option is an integer or the text of one. The error has the code with which the node would
 * reject the command.
 */
function refuseNonInteger(option: string, value: unknown): HoldfastError | null {
  if (Number.isSafeInteger(value) || isUint8Array(value)) return null
  if (!['string', 'number', 'bigint'].includes(typeof value))
    throw invalidArgument(`${option} must be an integer`)
  if (/^-?\d+$/.test(String(value))) return null
  return new HoldfastError({ code: 'ERR', message: `${option} must be an integer, not ${String(value)}` })
}

/** Returns the error for a time to live that SET would refuse, or null for a valid one. */
export function refuseTtl(ttlMs: number): HoldfastError | null {
  const refusal = refuseNonInteger('ttlMs', ttlMs)
  return refusal === null && ttlMs <= 0
    ? new HoldfastError({ code: 'ERR', message: `ttlMs must be positive, not ${ttlMs}` })
    : refusal
}

function integer<Value>(option: string, value: Value): Value {
  const refusal = refuseNonInteger(option, value)
  if (refusal !== null) throw refusal
  return value
}

export function encodeCommand(args: readonly Argument[]): ByteString[] {
  if (!Array.isArray(args) || args.length === 0)
    throw invalidArgument('a command is an array that starts with its name')
  // Spreading turns the holes of a sparse array into values, which are refused.
  return [...args].map(encodeArgument)
}

export function encodeArgument(value: Argument): ByteString {
  if (typeof value === 'string') return utf8ToBytes(value)
  if (typeof value === 'number' || typeof value === 'bigint') return String(value)
  if (isUint8Array(value)) return bufferToBytes(Buffer.from(value.buffer, value.byteOffset, value.length))
  throw invalidArgument(
    `keys and values must be strings, numbers or Uint8Arrays, not ${value === null ? 'null' : typeof value}`,
  )
}

export function decodeReply(reply: Reply): CommandReply {
  return decodeWith(reply, bytesToUtf8)
}

function decodeWith<Text>(reply: Reply, toText: (bytes: ByteString) => Text): CommandReply<Text> {
  if (typeof reply === 'string') return toText(reply)
  if (typeof reply === 'bigint' && Number.isSafeInteger(Number(reply))) return Number(reply)
  if (reply === null || typeof reply !== 'object') return reply
  const decode = (item: Reply): CommandReply<Text> => decodeWith(item, toText)
  if (!('kind' in reply)) return reply.map(decode)
  switch (reply.kind) {
    case 'error':
      throw errorOf(reply)
    case 'status':
    case 'double':
    case 'verbatim':
      return toText(reply.text)
    case 'map':
    case 'pairs':
      return reply.entries.flatMap((pair) => pair.map(decode))
    case 'nestedMap':
      return reply.entries.map(decode)
    case 'set':
      return reply.members.map(decode)
    case 'boolean':
      return Number(reply.value)
    case 'nilArray':
      return null
  }
}

function orThrow(reply: Reply): Reply {
  if (isError(reply)) throw errorOf(reply)
  return reply
}
