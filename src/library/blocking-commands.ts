/**
 * A command that blocked on the node would delay the handle's later calls, and could take an element just as its caller
 * gives up. The handle therefore attempts it as an ordinary write, which never blocks, and between attempts waits for
 * data without taking any. Neither an abort nor a failover loses an element.
 */
import { once } from 'node:events'
import { HoldfastError } from '../api/holdfast-error.ts'
import type { ByteString } from '../base/bytes.ts'
import { blockingTimeoutMs, isEmptyReply } from '../redis/blocking-request.ts'
import { isError, type Reply } from '../state/keys/reply.ts'
import { withSignal } from './abortable.ts'
import type { Transport } from './transport.ts'

const BLOCKING = /^(b[lr]pop|brpoplpush|blmove|b[lz]mpop|bzpop(min|max)|xread(group)?|holdfast\.qwait)$/i
const TIMER_MS_MAX = 2 ** 31 - 1

/** Sends any command. If `signal` aborts while the command waits, this rejects with its reason; an attempt that has started completes. */
export function runCommand(transport: Transport, args: ByteString[], signal?: AbortSignal): Promise<Reply> {
  signal?.throwIfAborted()
  const timeoutMs = BLOCKING.test(args[0] as ByteString) ? blockingTimeoutMs(args) : null
  return timeoutMs === null
    ? withSignal(transport, signal).call('command', args)
    : block(transport, args, timeoutMs, signal)
}

async function block(
  transport: Transport,
  given: ByteString[],
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<Reply> {
  const { clock } = transport.env
  const endMs = timeoutMs > 0 ? clock.monotonicMs() + timeoutMs : Number.POSITIVE_INFINITY
  let args = given
  // Resolve XREAD's `$` to an ID now, so that it means the last entry at this call's position in the call order.
  if (/^xread$/i.test(given[0] as ByteString) && given.includes('$')) {
    const isBrief = true
    const resolved = await transport.call('wait', given, isBrief)
    if (isError(resolved)) return resolved
    if (Array.isArray(resolved)) args = resolved as ByteString[]
  }
  const keepsWaiting = (): boolean => signal?.aborted !== true && clock.monotonicMs() < endMs
  while (true) {
    const reply = await attempt(transport, args, keepsWaiting, signal)
    if (!isEmptyReply(reply)) return reply
    signal?.throwIfAborted()
    const remainingMs = endMs - clock.monotonicMs()
    if (remainingMs <= 0) return reply
    const mayHaveData = await wait(transport, args, remainingMs, signal)
    signal?.throwIfAborted()
    if (!mayHaveData && remainingMs <= TIMER_MS_MAX) return reply
  }
}

/** Repeats an attempt that was certainly not applied, such as one that a later write overtook. */
async function attempt(
  transport: Transport,
  args: ByteString[],
  keepsWaiting: () => boolean,
  signal: AbortSignal | undefined,
): Promise<Reply> {
  while (true) {
    try {
      return await transport.attempt(args, keepsWaiting)
    } catch (error) {
      if (!(error instanceof HoldfastError && error.code === 'deadlineExceeded')) throw error
      signal?.throwIfAborted()
      if (!keepsWaiting()) throw error
    }
  }
}

/**
 * Waits until the command may find data, and resolves with true. After a timeout or an abort it resolves with false,
 * without waiting for the node.
 */
async function wait(
  transport: Transport,
  args: ByteString[],
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const controller = new AbortController()
  const end = (): void => controller.abort()
  const timer = transport.env.clock.setTimer(Math.min(timeoutMs, TIMER_MS_MAX), end)
  signal?.addEventListener('abort', end)
  try {
    const ended = once(controller.signal, 'abort').then(() => false)
    return await Promise.race([ended, transport.wait(args, controller.signal).then(() => true)])
  } finally {
    timer.cancel()
    signal?.removeEventListener('abort', end)
  }
}
