/**
 * An application passes a `signal` to stop the calls of a request that it has abandoned. A read can stop at any time, but a
 * write that was sent may still be applied. So an abort rejects a read at once, and drops a write only if it has not been
 * sent. A write that rejects with the signal's reason was therefore not applied.
 *
 * The signal travels through the layers of a handle as an extra last argument, which the transport removes.
 */
import { getMaxListeners, setMaxListeners } from 'node:events'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import type { CallOperation } from '../api/operations/table.ts'
import type { Transport } from './transport.ts'
import { whenSettled } from './when-settled.ts'

/** Adding a listener to a signal visits all its listeners, so only this many calls share a derived signal. */
const DERIVED_USES_MAX = 32

const sources = new WeakMap<AbortSignal, AbortSignal>()
const latestDerived = new WeakMap<AbortSignal, { readonly signal: AbortSignal; uses: number }>()

/** The application's signal, from which the signal of a call was derived. */
export function sourceOf(signal: AbortSignal): AbortSignal {
  return sources.get(signal) ?? signal
}

/**
 * Returns a signal that aborts with `given`, and takes any number of listeners. Deriving a signal is costly, so the
 * first calls use `given` itself, unless it has a listener limit. Later calls share derived signals.
 */
function derive(given: AbortSignal): AbortSignal {
  const latest = latestDerived.get(given)
  if (latest !== undefined && !given.aborted && latest.uses++ < DERIVED_USES_MAX) return latest.signal
  if (latest === undefined && getMaxListeners(given) === 0) {
    latestDerived.set(given, { signal: given, uses: 1 })
    return given
  }
  const signal = AbortSignal.any([given])
  setMaxListeners(0, signal)
  latestDerived.set(given, { signal, uses: 1 })
  sources.set(signal, sourceOf(given))
  return signal
}

/** The signal of a write. The wrapper tells a transport that it may drop the call only before sending it. */
export class DropSignal {
  readonly signal: AbortSignal

  constructor(given: AbortSignal) {
    this.signal = derive(given)
  }
}

/** Returns a transport that drops its unsent writes when the signal in `options` aborts. */
export function droppable(transport: Pick<Transport, 'call'>, options: unknown): Pick<Transport, 'call'> {
  const given = signalOf(options)
  if (given === undefined) return transport
  given.throwIfAborted()
  const send = transport.call.bind(transport) as (...request: unknown[]) => Promise<unknown>
  return { call: ((...request: unknown[]) => send(...request, new DropSignal(given))) as CallOperation }
}

/** For transports: removes the signal that `droppable` has appended. */
export function takeDropSignal(args: unknown[]): AbortSignal | undefined {
  return args.at(-1) instanceof DropSignal ? (args.pop() as DropSignal).signal : undefined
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
export function abortable(transport: Pick<Transport, 'call'>, options: unknown): Pick<Transport, 'call'> {
  const given = signalOf(options)
  if (given === undefined) return transport
  const send = transport.call.bind(transport) as (...request: unknown[]) => Promise<unknown>
  const call = (...request: unknown[]): Promise<unknown> =>
    unlessAborted(given, (signal) => send(...request, signal))
  return { call: call as CallOperation }
}

/** Settles as `work` does, or rejects as soon as `given` aborts. */
export function unlessAborted<Result>(
  given: AbortSignal | undefined,
  work: (signal?: AbortSignal) => Promise<Result>,
): Promise<Result> {
  if (given === undefined) return work()
  const signal = derive(given)
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    onAbort(signal, () => reject(signal.reason as Error), work(signal)).then(resolve, reject)
    signal.throwIfAborted()
  })
}

/** Runs `work` for several callers, with a signal that aborts once all of theirs have. */
export function unlessAllAborted<Result>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const all = new AbortController()
  let watched: AbortSignal | undefined
  // One listener suffices: it moves to the next signal that has not aborted.
  const watchNext = (): void => {
    watched = signals.find(({ aborted }) => !aborted)
    if (watched === undefined) all.abort()
    else watched.addEventListener('abort', watchNext, { once: true })
  }
  watchNext()
  return whenSettled(work(all.signal), () => watched?.removeEventListener('abort', watchNext))
}

/** For transports: removes the signal that `abortable` has appended to the arguments of a call. */
export function takeSignal(args: unknown[]): AbortSignal | undefined {
  return args.at(-1) instanceof AbortSignal ? (args.pop() as AbortSignal) : undefined
}

/** Calls `listener` if the signal aborts before `result` settles. */
export function onAbort<Result>(
  signal: AbortSignal,
  listener: () => void,
  result: Promise<Result>,
): Promise<Result> {
  signal.addEventListener('abort', listener)
  return whenSettled(result, () => signal.removeEventListener('abort', listener))
}
