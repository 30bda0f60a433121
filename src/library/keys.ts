/** The typed key API: each method is one Redis command. */
import { Buffer } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import type { Argument, CommandReply, KeyReplies, Keys, SetOptions } from '../api/api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { toJsonText } from '../api/json-text.ts'
import { type ByteString, bufferToBytes, bytesToBuffer, bytesToUtf8, utf8ToBytes } from '../base/bytes.ts'
import { isError, type Reply } from '../kv/reply.ts'
import { parseExactJson } from '../milvus/json/exact-json.ts'
import { runCommand } from './blocking-commands.ts'
import { errorOf } from './reply-error.ts'
import type { Transport } from './transport.ts'

const SCAN_PAGE_KEYS = 5_000

export function createKeys(thread: Transport): Keys {
  const send = (args: readonly Argument[]): Promise<Reply> => sendCommand(thread, args)
  const run = async <Result extends CommandReply>(args: readonly Argument[]): Promise<Result> =>
    decodeReply(await send(args)) as Result
  const set: Keys['set'] = async (key, value, options = {}) =>
    (await send(['set', key, value, ...setFlags(options)])) !== null
  const bytes = createKeyReplies<Uint8Array>(thread, bytesToBuffer)
  return {
    ...createKeyReplies(thread, bytesToUtf8),
    bytes,
    getBytes: (key) => bytes.get(key),
    getJson: async (key) => parseValue(await run<string | null>(['get', key])) as never,
    set,
    setJson: async (key, value, options) => set(key, toJsonText(value, 'the value'), options),
    delete: async (...keys) => (keys.length === 0 ? 0 : run<number>(['del', ...keys])),
    has: async (key) => (await send(['exists', key])) === 1,
    revision: async (key) => orThrow(await thread.call('revision', encodeArgument(key))) as number | null,
    increment: (key, by = 1) => run<number | bigint>(['incrby', key, by]),
    expire: async (key, ttlMs) => (await send(['pexpire', key, wholeMs(ttlMs)])) === 1,
    async setFields(key, fields) {
      if (!isPlainObject(fields)) throw invalidArgument('setFields() takes an object of fields')
      const pairs = Object.entries(fields).flat()
      return pairs.length === 0 ? 0 : run<number>(['hset', key, ...pairs])
    },
  }
}

function createKeyReplies<Text>(thread: Transport, toText: (bytes: ByteString) => Text): KeyReplies<Text> {
  const decode = (reply: Reply): CommandReply<Text> => decodeWith(reply, toText)
  return {
    get: async (key) => decode(await sendCommand(thread, ['get', key])) as Text | null,
    async getFields(key) {
      const flat = decodeWith(await sendCommand(thread, ['hgetall', key]), (bytes) => bytes) as ByteString[]
      return Object.fromEntries(
        flat.flatMap((name, at) =>
          at % 2 === 0 ? [[bytesToUtf8(name), toText(flat[at + 1] as ByteString)]] : [],
        ),
      )
    },
    async *scan(pattern = '*') {
      let cursor: ByteString = '0'
      do {
        const page = await sendCommand(thread, ['scan', cursor, 'match', pattern, 'count', SCAN_PAGE_KEYS])
        const [next, keys] = page as [ByteString, ByteString[]]
        for (const key of keys) yield toText(key)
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

async function sendCommand(thread: Transport, args: readonly Argument[]): Promise<Reply> {
  return orThrow(await thread.call('command', encodeCommand(args)))
}

function parseValue(text: string | null): unknown {
  try {
    return text === null ? null : parseExactJson(text)
  } catch (cause) {
    const hint = 'Read it with get(), or replace it with setJson().'
    throw new HoldfastError(
      { code: 'WRONGTYPE', message: 'the value of the key is not JSON', hint },
      { cause },
    )
  }
}

export function signalOf({ signal }: { readonly signal?: unknown }): AbortSignal | undefined {
  if (signal === undefined || signal instanceof AbortSignal) return signal
  throw invalidArgument('signal must be an AbortSignal')
}

function setFlags(options: SetOptions): Argument[] {
  checkOptions('set()', options, ['ttlMs', 'onlyIf'])
  const { ttlMs, onlyIf } = options
  const expiry = ttlMs === undefined ? [] : ['px', wholeMs(ttlMs)]
  if (onlyIf === undefined) return expiry
  if (onlyIf !== 'absent' && onlyIf !== 'present')
    throw invalidArgument("onlyIf must be 'absent' or 'present'")
  return [...expiry, onlyIf === 'absent' ? 'nx' : 'xx']
}

/** The error has the code with which the node would reject the command. */
function wholeMs(ttlMs: number): number {
  if (typeof ttlMs !== 'number' || Number.isInteger(ttlMs)) return ttlMs
  throw new HoldfastError({ code: 'ERR', message: `ttlMs must be an integer, not ${ttlMs}` })
}

export function encodeCommand(args: readonly Argument[]): ByteString[] {
  if (!Array.isArray(args) || args.length === 0)
    throw invalidArgument('a command is an array that starts with its name')
  return Array.from(args, encodeArgument)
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
