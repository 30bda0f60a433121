/** Detects the writes that a transaction's callback makes through its `Database` instead of `tx`. Every attempt would repeat them. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Transaction } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { HandleTransport } from '../handle-policy.ts'
import type { BatchingTransport } from '../queues/add-batches.ts'
import type { Attempt } from './attempt.ts'
import { CallbackRun } from './callback-run.ts'

const WRITE_OPERATIONS: ReadonlySet<string> = new Set(['write', 'update', 'delete', 'change', 'commit'])
/**
 * The commands that write no key. They are listed here, because `holdfast/connect` does not contain the command table.
 * A test compares the two.
 */
const NON_WRITING_COMMANDS: ReadonlySet<string> = new Set(
  `bitcount bitfield_ro bitpos cluster dbsize dump eval_ro evalsha_ro exists expiretime fcall_ro function geodist geohash geopos
  georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget holdfast.qget
  holdfast.qlist holdfast.qstats holdfast.qwait hpexpiretime hpttl hrandfield hscan hstrlen httl hvals keys lcs lindex llen lpos
  lrange memory mget object pexpiretime pfcount pttl publish randomkey scan scard script sdiff sinter sintercard sismember smembers
  smismember sort_ro spublish srandmember sscan strlen substr sunion touch ttl type xinfo xlen xpending xrange xread xrevrange zcard
  zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex
  zrevrangebyscore zrevrank zscan zscore zunion`.split(/\s+/),
)

export function mayWriteKeys([name = '']: readonly ByteString[]): boolean {
  return !NON_WRITING_COMMANDS.has(name.toLowerCase())
}

export function isWrite(operation: string, first: unknown): boolean {
  if (operation === 'command') return mayWriteKeys(first as ByteString[])
  return operation === 'transaction'
    ? (first as ByteString[][]).some(mayWriteKeys)
    : WRITE_OPERATIONS.has(operation)
}

export class OutsideWriteError extends HoldfastError {}

/** The running callbacks of one handle. */
export class Callbacks {
  readonly #context = new AsyncLocalStorage<CallbackRun | undefined>()
  readonly #transport: HandleTransport
  #count = 0

  /** Replaces the methods of `transport` with ones that check each write. */
  constructor(transport: HandleTransport & BatchingTransport) {
    this.#transport = transport
    const inner = { ...transport } as Required<BatchingTransport>
    const check = (operation: string, first: unknown): Promise<never> | null =>
      this.#count > 0 && isWrite(operation, first) ? this.refusal('a write through db') : null
    transport.call = (operation, ...args) =>
      (check(operation, args[0]) ?? inner.call(operation, ...args)) as never
    transport.attempt = (args, keepsWaiting) => check('command', args) ?? inner.attempt(args, keepsWaiting)
    transport.addJob = (command) => check('command', command) ?? inner.addJob(command)
  }

  /** Checks a write that bypasses `tx`. Returns a rejection inside a callback, and otherwise null. */
  refusal(what: string): Promise<never> | null {
    const run = this.#context.getStore()
    if (run === undefined || run.hasEnded) return null
    return Promise.reject(
      new OutsideWriteError({
        code: 'parameterInvalid',
        message: `${what} inside a transaction callback is not part of the transaction; use tx, or move it out of the callback`,
      }),
    )
  }

  async run<Result>(
    callback: (tx: Transaction) => Result | Promise<Result>,
    attempt: Attempt,
  ): Promise<Result> {
    const run = new CallbackRun(this.#transport, this.#context)
    this.#count += 1
    try {
      return await run.run(callback, attempt.transactionFor(run))
    } finally {
      // On Node.js 22, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--this.#count === 0) this.#context.disable()
    }
  }
}
