/**
 * A test client for the key state machine: it takes arguments and returns the reply, with a clock that the test
 * controls. Reads go through `query`, and all other commands through the log.
 */
import type { ByteString } from '../../src/base/bytes.ts'
import type { Context } from '../../src/base/machine.ts'
import type { DedupTag, KvCommand, MaintenanceCommand, WatchedKey } from '../../src/state/keys/command.ts'
import { kvCommands } from '../../src/state/keys/command-table.ts'
import { createKvMachine, KV_MACHINE_VERSION, type KvMachineOptions } from '../../src/state/keys/machine.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import { createMachineHost, type MachineHost, type MachineHostOptions } from './machine-host.ts'

export const TEST_START_MS = 1_700_000_000_000

export type KvClient = {
  readonly host: MachineHost<KvCommand, Reply>
  /** Logical time; the test may set it forward. */
  timeMs: number
  clockOffsetMs?: number
  /** The database that `call` and `log` use. */
  database: number
  machineVersion: number
  memoryBytesMax?: number | undefined
  call(...args: readonly ByteString[]): Reply
  /** Executes the command as a log entry, even if it only reads. */
  log(args: readonly ByteString[], session?: DedupTag): Reply
  /** MULTI … EXEC through the log. */
  transact(commands: readonly (readonly ByteString[])[], watches?: readonly WatchedKey[]): Reply
  maintain(command: MaintenanceCommand): Reply
}

export function createKvClient(options: MachineHostOptions & KvMachineOptions = {}): KvClient {
  const host = createMachineHost(createKvMachine(options), options)
  const limit = options.maxValueBytes === undefined ? {} : { maxValueBytes: options.maxValueBytes }
  const client: KvClient = {
    host,
    timeMs: TEST_START_MS,
    database: 0,
    machineVersion: KV_MACHINE_VERSION,
    call(...args) {
      const isRead = kvCommands.get(args[0] ?? '')?.info.flags.includes('readonly') ?? false
      if (!isRead) return client.log(args)
      const outcome = host.query(
        { kind: 'client', args, session: null, ...selected(client) },
        { ...context(client), clockMs: client.timeMs },
      )
      if (outcome.kind !== 'done')
        throw new Error('a query asked for a time update although the clock was current')
      return outcome.reply
    },
    log(args, session) {
      return host.execute(
        { kind: 'client', args, session: session ?? null, ...limit, ...selected(client) },
        context(client),
      ).reply
    },
    transact(commands, watches = []) {
      return host.execute(
        { kind: 'transaction', watches, commands, session: null, ...limit },
        context(client),
      ).reply
    },
    maintain(command) {
      return host.execute(command, context(client)).reply
    },
  }
  return client
}

function selected({ database }: KvClient): { readonly database?: number } {
  return database === 0 ? {} : { database }
}

function context({ timeMs, clockOffsetMs, host, machineVersion, memoryBytesMax }: KvClient): Context {
  return {
    timeMs: Math.max(timeMs, host.timeMs),
    clockOffsetMs,
    seed: 1,
    machineVersion,
    scope: host.scope,
    memoryBytesMax,
  }
}

/** Formats a reply as one line, in the format of the golden scripts in `sim/regressions/kv`. */
export function showReply(reply: Reply): string {
  if (reply === null) return '(nil)'
  if (typeof reply === 'string') return showBytes(reply)
  if (typeof reply === 'number' || typeof reply === 'bigint') return String(reply)
  if (!('kind' in reply)) return `[${reply.map(showReply).join(', ')}]`
  switch (reply.kind) {
    case 'status':
      return reply.text
    case 'error':
      return `(error) ${reply.text}`
    case 'map':
    case 'nestedMap':
      return `{${reply.entries.map(([key, value]) => `${showReply(key)}: ${showReply(value)}`).join(', ')}}`
    case 'pairs':
      return showReply(reply.entries)
    case 'set':
      return `~${showReply(reply.members)}`
    case 'double':
      return `(double) ${reply.text}`
    case 'nilArray':
      return '(nil)'
    default:
      return JSON.stringify(reply)
  }
}

function showBytes(bytes: ByteString): string {
  let shown = '"'
  for (let index = 0; index < bytes.length; index++) {
    const byte = bytes.charCodeAt(index)
    const char = bytes[index] as string
    if (char === '"' || char === '\\') shown += `\\${char}`
    else if (byte < 0x20 || byte > 0x7e) shown += `\\x${byte.toString(16).padStart(2, '0')}`
    else shown += char
  }
  return `${shown}"`
}

/** Parses space-separated words. Quoted words support the escapes `\"`, `\\` and `\xhh`. */
export function parseWords(line: string): readonly ByteString[] {
  const words: ByteString[] = []
  for (const match of line.matchAll(/"((?:[^"\\]|\\.)*)"|(\S+)/g)) {
    const quoted = match[1]
    words.push(quoted === undefined ? (match[2] as string) : unquote(quoted))
  }
  return words
}

function unquote(text: string): ByteString {
  return text.replaceAll(/\\x([0-9a-f]{2})|\\(.)/g, (_, hex: string | undefined, char: string) =>
    hex === undefined ? char : String.fromCharCode(Number.parseInt(hex, 16)),
  )
}
