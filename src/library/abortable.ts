/**
 * An application passes a `signal` to stop the calls of a request that it has abandoned. A read can stop at any time, but a
 * write that was sent may still be applied. So an abort rejects a read at once, and drops a write only if it has not been
 * sent. A write that rejects with the signal's reason was therefore not applied.
 *
 * The signal travels through the layers of a handle as an extra last argument, which the transport removes. The transport
 * tells a write from a read by its operation.
 */
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import type { CallOperation } from '../api/operations/table.ts'
import { Cancellation, type CancelSignal, onAbort } from '../base/cancellation.ts'
import type { Transport } from './transport.ts'
import { whenSettled } from './when-settled.ts'

type Caller = Pick<Transport, 'call'>

/** Returns a transport that appends `signal` to each call. */
export function withSignal<Call>(
  transport: { readonly call: Call },
  signal?: AbortSignal,
): { readonly call: Call } {
  if (signal === undefined) return transport
  const node = transport as { call(...request: unknown[]): unknown }
  return { call: ((...request: unknown[]) => node.call(...request, signal)) as Call }
}

/** Returns a transport that drops its unsent writes when the signal in `options` aborts. */
export function droppable(transport: Caller, options: unknown): Caller {
  const signal = signalOf(options)
  signal?.throwIfAborted()
  return withSignal(transport, signal)
}

/** Returns the signal in a read's options. As in `fetch`, null means none. It ignores options that are not an object, such as the index that `names.map(keys.get)` passes. */
export function signalOf(options: unknown): AbortSignal | undefined {
  const signal = (options as { readonly signal?: unknown } | null | undefined)?.signal
  if (signal === undefined || signal === null) return undefined
  if (signal instanceof AbortSignal) return signal
  throw invalidArgument('signal must be an AbortSignal')
}

/** Returns the options to send to the node. A signal cannot be encoded. */
export function withoutSignal<Options>(options: Options): Options {
  if (!isPlainObject(options) || !('signal' in options)) return options
  const { signal: _signal, ...rest } = options
  return rest as Options
}

/** Returns a transport whose calls end when the signal in `options` aborts. */
export function abortable(transport: Caller, options: unknown): Caller {
  const signal = signalOf(options)
  if (signal === undefined) return transport
  const node = transport as { call(...request: unknown[]): Promise<unknown> }
  const call = (...request: unknown[]): Promise<unknown> =>
    unlessAborted(signal, () => node.call(...request, signal))
  return { call: call as CallOperation }
}

/** Settles as `work` does, or rejects as soon as `signal` aborts. */
export function unlessAborted<Result>(
  signal: AbortSignal | undefined,
  work: () => Promise<Result>,
): Promise<Result> {
  if (signal === undefined) return work()
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const result = work()
    const stopListening = onAbort(signal, () => reject(signal.reason as Error))
    result.then(
      (value) => {
        stopListening()
        resolve(value)
      },
      (error: Error) => {
        stopListening()
        reject(error)
      },
    )
    signal.throwIfAborted()
  })
}

/** Runs `work` for several callers, with a signal that aborts once all of theirs have. */
export function unlessAllAborted<Result>(
  signals: readonly AbortSignal[],
  work: (signal: CancelSignal) => Promise<Result>,
): Promise<Result> {
  const all = new Cancellation()
  let stopListening: (() => void) | undefined
  // One listener suffices: it moves to the next signal that has not aborted.
  const watchNext = (): void => {
    stopListening?.()
    const next = signals.find(({ aborted }) => !aborted)
    stopListening = next && onAbort(next, watchNext)
    if (next === undefined) all.abort()
  }
  watchNext()
  return whenSettled(work(all), () => stopListening?.())
}

/** Removes the application's signal, which has been appended to the arguments of a call. */
export function takeSignal(args: unknown[]): AbortSignal | undefined {
  return args.at(-1) instanceof AbortSignal ? (args.pop() as AbortSignal) : undefined
}

/** For transports: removes the application's signal, or that of a batch. */
export function takeCancelSignal(args: unknown[]): CancelSignal | undefined {
  return args.at(-1) instanceof Cancellation ? (args.pop() as Cancellation) : takeSignal(args)
}
