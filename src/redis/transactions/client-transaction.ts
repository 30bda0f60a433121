/**
 * The MULTI and WATCH state of one connection: the queued commands, and the watched keys with their
 * revisions. The state is not replicated and is lost with the connection, as in Redis.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { WatchedKey } from '../../state/keys/command.ts'
import { type ErrorReply, error, type Reply, status } from '../../state/keys/reply.ts'
import {
  TRANSACTION_COMMANDS_MAX,
  WATCHED_KEYS_MAX,
} from '../../state/keys/transactions/transaction-limits.ts'
import type { CatalogEntry } from '../command-catalog.ts'

/** Limits the total argument size, because a transaction is one log entry and one message between nodes. */
export const TRANSACTION_BYTES_MAX = 128 * 1024 * 1024
export const WATCHED_BYTES_MAX = 16 * 1024 * 1024

/** The memory that a queued command or a watched key takes in addition to its bytes. */
const ITEM_OVERHEAD_BYTES = 96

const QUEUED = status('QUEUED')
const NOT_IN_TRANSACTION = error('ERR Command not allowed inside a transaction')
const TOO_MANY_COMMANDS = error(
  `ERR a transaction has at most ${TRANSACTION_COMMANDS_MAX} commands: nothing of it will be executed; ` +
    'split it, or use a pipeline',
)
const TOO_LARGE = error(
  `ERR a transaction has at most ${TRANSACTION_BYTES_MAX} bytes: nothing of it will be executed; split it`,
)
const TOO_MANY_WATCHED = error(
  `ERR a connection watches at most ${WATCHED_KEYS_MAX} keys of ${WATCHED_BYTES_MAX} bytes together`,
)

/** Commands that run immediately even inside MULTI. */
const NEVER_QUEUED: ReadonlySet<string> = new Set([
  'discard',
  'exec',
  'holdfast.once',
  'multi',
  'quit',
  'reset',
  'watch',
])

export type QueuedCommand<Entry> = { readonly entry: Entry; readonly args: ByteString[] }
type TakenTransaction<Entry> = {
  readonly queue: readonly QueuedCommand<Entry>[]
  readonly watches: readonly WatchedKey[]
  /** A command failed to queue. */
  readonly isAborted: boolean
}

export class ClientTransaction<Entry extends CatalogEntry> {
  #queue: QueuedCommand<Entry>[] | null = null
  #queuedBytes = 0
  #isAborted = false
  readonly #watches = new Map<string, WatchedKey>()
  #watchedBytes = 0

  get isOpen(): boolean {
    return this.#queue !== null
  }

  /** The number of queued commands, or -1 outside a transaction, as CLIENT LIST shows it. */
  get queuedCommands(): number {
    return this.#queue?.length ?? -1
  }

  get heldBytes(): number {
    const items = (this.#queue?.length ?? 0) + this.#watches.size
    return this.#queuedBytes + this.#watchedBytes + items * ITEM_OVERHEAD_BYTES
  }

  get watchedKeys(): number {
    return this.#watches.size
  }

  begin(): void {
    assert(this.#queue === null)
    this.#queue = []
  }

  queues(entry: Entry): boolean {
    return this.#queue !== null && !NEVER_QUEUED.has(entry.info.name)
  }

  add(entry: Entry, args: ByteString[]): Reply {
    assert(this.#queue !== null)
    const refusal = this.#refusal(entry, args)
    if (refusal !== null) {
      this.abort()
      return refusal
    }
    this.#queue.push({ entry, args })
    return QUEUED
  }

  /** Makes EXEC fail without executing anything. No effect outside a transaction. */
  abort(): void {
    if (this.#queue === null) return
    this.#isAborted = true
    this.#queue = []
    this.#queuedBytes = 0
  }

  /** Ends the transaction and clears the watches. Null if no transaction is open. */
  take(): TakenTransaction<Entry> | null {
    if (this.#queue === null) return null
    const watches = [...this.#watches.values()]
    const taken = { queue: this.#queue, watches, isAborted: this.#isAborted }
    this.#queue = null
    this.#queuedBytes = 0
    this.#isAborted = false
    this.unwatch()
    return taken
  }

  unwatch(): void {
    this.#watches.clear()
    this.#watchedBytes = 0
  }

  /** The `keys` that are not watched yet. Only the first WATCH of a key counts. */
  unwatched(keys: readonly ByteString[], database: number): readonly ByteString[] | ErrorReply {
    const added = [...new Set(keys)].filter((key) => !this.#watches.has(`${database}:${key}`))
    const bytes = added.reduce((sum, key) => sum + key.length, this.#watchedBytes)
    const isTooMuch = this.#watches.size + added.length > WATCHED_KEYS_MAX || bytes > WATCHED_BYTES_MAX
    return isTooMuch ? TOO_MANY_WATCHED : added
  }

  watch(keys: readonly ByteString[], database: number, revisions: readonly Reply[]): void {
    assert(keys.length === revisions.length)
    for (const [at, key] of keys.entries()) {
      const revision = revisions[at]
      assert(typeof revision === 'number', 'a watched key has a revision')
      this.#watches.set(
        `${database}:${key}`,
        database === 0 ? { key, revision } : { key, revision, database },
      )
      this.#watchedBytes += key.length
    }
  }

  #refusal(entry: Entry, args: readonly ByteString[]): ErrorReply | null {
    if (entry.info.flags.includes('no_multi')) return NOT_IN_TRANSACTION
    if ((this.#queue as QueuedCommand<Entry>[]).length >= TRANSACTION_COMMANDS_MAX) return TOO_MANY_COMMANDS
    for (const argument of args) this.#queuedBytes += argument.length
    return this.#queuedBytes > TRANSACTION_BYTES_MAX ? TOO_LARGE : null
  }
}
