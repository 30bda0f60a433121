/** The connections of this node that have sent MONITOR, and the line that they receive for each command. */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import { parseDatabase } from '../../state/keys/keyspace/databases.ts'
import type { CatalogEntry } from '../command-catalog.ts'
import type { RedisSession } from '../redis-session.ts'
import type { QueuedCommand } from '../transactions/client-transaction.ts'
import { hasSecrets, shortenArguments } from './command-statistics.ts'

/** Limits the size of a MONITOR line, because escaping runs on the event loop. */
const LINE_LIMITS = { argumentsMax: 256, argumentBytesMax: 1_024 }

const ESCAPES: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
}

export class Monitors {
  readonly #wallMs: () => number
  readonly #sessions = new Set<RedisSession>()

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  get isActive(): boolean {
    return this.#sessions.size > 0
  }

  add(session: RedisSession): void {
    session.isMonitor = true
    this.#sessions.add(session)
  }

  remove(session: RedisSession): void {
    session.isMonitor = false
    this.#sessions.delete(session)
  }

  /** Administrative commands are not shown, as in Redis. */
  show(from: RedisSession, info: CommandInfo, args: readonly ByteString[], database = from.database): void {
    if (!this.isActive || info.flags.includes('admin')) return
    // Redacts all of Holdfast's own commands, so that a new one cannot leak a credential.
    const isSecret = hasSecrets(info) || info.name.startsWith('holdfast.')
    const shown = isSecret ? [args[0] as ByteString, '(redacted)'] : shortenArguments(args, LINE_LIMITS)
    this.#send(from, database, shown)
  }

  showTransaction(from: RedisSession, queue: readonly QueuedCommand<CatalogEntry>[]): void {
    if (!this.isActive) return
    let { database } = from
    for (const { entry, args } of queue) {
      // Skip a command that was denied at EXEC: it was renamed to `denied`, so its secrets could not be recognised and redacted.
      if (entry.info.name !== 'denied') this.show(from, entry.info, args, database)
      const selected = entry.info.name === 'select' ? parseDatabase(args[1] as ByteString) : null
      if (typeof selected === 'number') database = selected
    }
    this.#send(from, database, ['EXEC'])
  }

  #send(from: RedisSession, database: number, args: readonly ByteString[]): void {
    const seconds = (this.#wallMs() / 1_000).toFixed(3)
    const line = `+${seconds}000 [${database} ${from.remoteAddress}] ${args.map(quote).join(' ')}\r\n`
    for (const session of this.#sessions) session.push(line)
  }
}

function quote(argument: ByteString): string {
  const escaped = argument.replace(
    /[^ -~]|["\\]/g,
    (char) => ESCAPES[char] ?? `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
  return `"${escaped}"`
}
