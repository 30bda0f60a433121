/**
 * `db.transaction()`: runs a callback until one attempt commits (docs/internals/design/transactions.md).
 *
 * Failure model: nothing was written unless it resolves, or rejects with `outcomeUnknown`.
 */
import type { Database, Keys, Transaction } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { TransactionOptions } from '../../api/transaction-types.ts'
import { type ClientEnv, delay } from '../../client/client-env.ts'
import { Latches, type Turn } from '../../env/latches.ts'
import { signalOf } from '../abortable.ts'
import type { Transport } from '../transport.ts'
import { Attempt } from './attempt.ts'
import { unorderedKeys } from './transaction-keys.ts'

const DEADLINE_MS = 30_000
const DEADLINE_MS_MAX = 2 ** 31 - 1
/** From this attempt on, a conflict reserves the transaction's rows and keys for the next one. */
const RESERVING_ATTEMPT = 3
/** Later attempts pause at random, which separates the transactions that cannot reserve what they read. */
const PAUSE_MS_MAX = 20

export function createTransactions(transport: Transport, keys: Keys): Database['transaction'] {
  const { env } = transport
  /** Transactions that have had a conflict take turns, so that each of them needs one more attempt instead of many. */
  const queues = new Latches()
  return async <Result>(
    callback: (tx: Transaction) => Result | Promise<Result>,
    options: TransactionOptions = {},
  ): Promise<Result> => {
    if (typeof callback !== 'function') throw invalidArgument('transaction() takes a function')
    checkOptions('transaction()', options, ['deadlineMs', 'signal'])
    const { deadlineMs = DEADLINE_MS } = options
    if (typeof deadlineMs !== 'number' || !(deadlineMs >= 0 && deadlineMs <= DEADLINE_MS_MAX))
      throw invalidArgument(`deadlineMs must be a number from 0 to ${DEADLINE_MS_MAX}`)
    const signal = signalOf(options)
    signal?.throwIfAborted()
    const untilMs = env.clock.monotonicMs() + deadlineMs
    const owner = Math.floor(env.random() * 2 ** 32)
    let turn: Turn | undefined
    try {
      for (let number = 1; ; number++) {
        const startedMs = env.clock.monotonicMs()
        const attempt = new Attempt(
          transport,
          number > RESERVING_ATTEMPT ? unorderedKeys(transport) : keys,
          number,
        )
        const [outcome] = await Promise.allSettled([attempt.run(callback)])
        signal?.throwIfAborted()
        const { read, written } = attempt.touched
        const isAborted = outcome.status === 'rejected'
        // A first attempt must not overtake the transactions that wait for what it writes.
        const yields = number === 1 && !isAborted && [...written].some((name) => queues.isHeld(name))
        const priority = { owner, attemptMs: Math.ceil(env.clock.monotonicMs() - startedMs) }
        // An error may result from reads of different moments, so it is rethrown only if they are valid.
        if (
          !yields &&
          (await attempt
            .commit({ isAborted, ...(number >= RESERVING_ATTEMPT && { priority }) })
            .catch(unlessAborted(outcome)))
        ) {
          if (isAborted) throw outcome.reason
          return outcome.value
        }
        turn ??= queues.acquire([...read, ...written])
        const isReady = await waitForTurn(env, turn, untilMs, signal)
        if (number > RESERVING_ATTEMPT) await delay(env, env.random() * Math.min(PAUSE_MS_MAX, number))
        signal?.throwIfAborted()
        if (!isReady || env.clock.monotonicMs() >= untilMs) throw conflictError(number, deadlineMs)
      }
    } finally {
      turn?.release()
    }
  }
}

/** If the reads of a callback that threw cannot be validated, its own error is the one to report: nothing was written either way. */
function unlessAborted(outcome: PromiseSettledResult<unknown>): (error: unknown) => never {
  return (error) => {
    throw outcome.status === 'rejected' ? outcome.reason : error
  }
}

async function waitForTurn(
  env: ClientEnv,
  { ready }: Turn,
  untilMs: number,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const waiting = new AbortController()
  void ready.then(() => waiting.abort(null))
  await delay(
    env,
    Math.max(0, untilMs - env.clock.monotonicMs()),
    signal ? AbortSignal.any([signal, waiting.signal]) : waiting.signal,
  )
  return waiting.signal.aborted
}

function conflictError(attempts: number, deadlineMs: number): HoldfastError {
  return new HoldfastError({
    code: 'transactionConflict',
    message: `the transaction conflicted with other writes until its deadline of ${deadlineMs} ms, in attempt ${attempts}; nothing was written`,
    hint: 'Retry, shorten the callback or raise deadlineMs. Inside the callback, write through tx, not through db.',
  })
}
