/**
 * A call through `db` takes no transaction as an argument, so a handle finds the running callback in the async context.
 * All handles of the process share that context.
 *
 * The context does not prove that the callback made the call. A cache, a batch loader or a limiter runs the work of other
 * requests in the context of the request that woke it.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { invalidArgument } from '../../api/arguments.ts'
import { outsideStep } from '../migrations/running-step.ts'
import type { Origin } from '../transport.ts'
import type { OutsideReads } from './outside-reads.ts'

export type RunningCallback = {
  /** Work that a callback has started keeps its context, but no longer belongs to it once the callback has ended. */
  readonly hasEnded: boolean
  readonly reads: OutsideReads
  /** The callback that started this one's transaction. */
  readonly parent: RunningCallback | undefined
  onUnhandledRejection(error: unknown): void
}

type RejectionEvent = 'unhandledRejection' | 'uncaughtExceptionMonitor'

export const callbackContext: AsyncLocalStorage<RunningCallback | undefined> = new AsyncLocalStorage()
let runningCount = 0
let watchedEvent: RejectionEvent | null = null

/** Returns the innermost running callback of a transaction on the cluster of `origin`. */
export function currentCallback(origin: Origin): RunningCallback | undefined {
  if (runningCount === 0) return undefined
  let callback = callbackContext.getStore()
  while (callback !== undefined && (callback.hasEnded || !isSameCluster(callback.reads.origin, origin)))
    callback = callback.parent
  return callback
}

/** A copy of a data directory keeps its cluster ID, so two embedded nodes are compared by their own IDs. */
function isSameCluster(left: Origin, right: Origin): boolean {
  if (left === right) return true
  if (left.nodeId !== undefined && right.nodeId !== undefined) return left.nodeId === right.nodeId
  return left.clusterId !== null && left.clusterId === right.clusterId
}

/** Implements `db.outside()`. */
export function outside<Result>(work: () => Result): Result {
  if (typeof work !== 'function') throw invalidArgument('outside() takes a function')
  return callbackContext.run(undefined, outsideStep<Result>, work)
}

export function onCallbackStart(): void {
  runningCount += 1
  watchRejections()
}

export function onCallbackEnd(): void {
  runningCount -= 1
  watchRejections()
}

/**
 * While callbacks run, listens for the errors of the functions that they have not awaited. A listener for
 * `unhandledRejection` would keep the process alive, so it is added only beside one of the application. Without one,
 * Node.js raises the error as an uncaught exception, which a monitor can observe without any effect.
 */
function watchRejections(): void {
  const ownCount = watchedEvent === 'unhandledRejection' ? 1 : 0
  const isHandled = process.listenerCount('unhandledRejection') > ownCount
  const event = runningCount === 0 ? null : isHandled ? 'unhandledRejection' : 'uncaughtExceptionMonitor'
  if (event === watchedEvent) return
  const emitter: NodeJS.EventEmitter = process
  if (watchedEvent !== null) emitter.off(watchedEvent, onRejection)
  if (event !== null) emitter.prependListener(event, onRejection)
  watchedEvent = event
}

/** Node.js emits both events in the async context in which the promise was rejected. */
function onRejection(error: unknown, source: unknown): void {
  if (source === 'uncaughtException') return
  callbackContext.getStore()?.onUnhandledRejection(error)
  // The application has removed its listener meanwhile, so the default behaviour applies.
  if (watchedEvent === 'unhandledRejection' && process.listenerCount(watchedEvent) === 1) throw error
}
