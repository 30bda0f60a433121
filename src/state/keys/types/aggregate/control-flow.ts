/**
 * Early exits for aggregate commands. A tree is read level by level, so a record can be missing deep in a call chain.
 * These commands throw instead of returning undefined, and `guarded` converts the exception to the executor contract.
 * A command must not fail after it has saved an aggregate.
 */
import type { ErrorReply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'

/** Preallocated, because a stack trace for every cache miss would cost more than the command. */
const NOT_IN_MEMORY = new Error('a record is not in memory')

class CommandError extends Error {
  readonly reply: ErrorReply

  constructor(reply: ErrorReply) {
    super(reply.text)
    this.reply = reply
  }
}

/** Ends the command with an error reply. */
export function fail(reply: ErrorReply): never {
  throw new CommandError(reply)
}

/** Returns the result of a read. After a cache miss, it ends the command, which runs again after the fetch. */
export function loaded<Value>(value: Value | undefined): Value {
  if (value === undefined) throw NOT_IN_MEMORY
  return value
}

/** Ends the command if any earlier read missed, so that one fetch serves all of them. */
export function requireReads(transaction: KvTransaction): void {
  if (transaction.isWaiting || transaction.needsTooMuch) throw NOT_IN_MEMORY
}

/** As `items.map`, but continues after a cache miss, so that one fetch serves all items. They must be independent. */
export function mapTogether<Item, Result>(
  transaction: KvTransaction,
  items: readonly Item[],
  convert: (item: Item) => Result,
): Result[] {
  const results: Result[] = []
  for (const item of items) {
    try {
      results.push(convert(item))
    } catch (thrown) {
      if (thrown !== NOT_IN_MEMORY || transaction.needsTooMuch) throw thrown
    }
  }
  requireReads(transaction)
  return results
}

export function guarded<Args extends readonly unknown[], Result>(
  run: (transaction: KvTransaction, ...args: Args) => Result,
): (transaction: KvTransaction, ...args: Args) => Result | ErrorReply | undefined {
  return (transaction, ...args) => {
    try {
      const result = run(transaction, ...args)
      return transaction.isWaiting ? undefined : result
    } catch (thrown) {
      if (thrown === NOT_IN_MEMORY) return undefined
      if (thrown instanceof CommandError) return transaction.isWaiting ? undefined : thrown.reply
      throw thrown
    }
  }
}
