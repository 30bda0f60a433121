/**
 * Calls that take a `signal`. An abort rejects a read at once, without waiting for the node. It drops a write only if that has not
 * been sent, so a write that rejects with the signal's reason was not applied.
 */
import { setMaxListeners } from 'node:events'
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
 * Returns a signal that aborts with `given`, and takes any number of listeners. Listeners on the application's own signal would
 * exceed its limit. Deriving a signal is costly, so the calls of a request share one.
 */
function derive(given: AbortSignal): AbortSignal {
  const latest = latestDerived.get(given)
  if (latest !== undefined && !given.aborted && latest.uses++ < DERIVED_USES_MAX) return latest.signal
  const signal = AbortSignal.any([given])
  setMaxListeners(0, signal)
  latestDerived.set(given, { signal, uses: 1 })
  sources.set(signal, sourceOf(given))
  return signal
}

/** Follows the arguments of a write, as a bare signal follows those of a read. */
export class DropSignal {
  readonly signal: AbortSignal

  constructor(given: AbortSignal) {
    this.signal = derive(given)
  }
}

/** Ignores a `signal` of another type, as writes did before release 0.8. */
export function writeSignalOf(options: unknown): AbortSignal | undefined {
  const signal = (options as { readonly signal?: unknown } | null | undefined)?.signal
  return signal instanceof AbortSignal ? signal : undefined
}

/** As `abortable`, for writes. */
export function droppable(transport: Pick<Transport, 'call'>, options: unknown): Pick<Transport, 'call'> {
  const given = writeSignalOf(options)
  if (given === undefined) return transport
  given.throwIfAborted()
  const send = transport.call.bind(transport) as (...request: unknown[]) => Promise<unknown>
  return { call: ((...request: unknown[]) => send(...request, new DropSignal(given))) as CallOperation }
}

/** For transports: removes the signal that `droppable` has appended. */
export function takeDropSignal(args: unknown[]): AbortSignal | undefined {
  return args.at(-1) instanceof DropSignal ? (args.pop() as DropSignal).signal : undefined
}

/** Ignores options that are not an object, such as the index that `names.map(keys.get)` passes. */
export function signalOf(options: unknown): AbortSignal | undefined {
  const signal = (options as { readonly signal?: unknown } | null | undefined)?.signal
  if (signal === undefined || signal instanceof AbortSignal) return signal
  throw invalidArgument('signal must be an AbortSignal')
}

/** The options that the node receives. */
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
