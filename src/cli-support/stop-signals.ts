/**
 * Requests to stop the process: SIGTERM, SIGINT, SIGHUP, or the end of standard input. The first request starts a
 * graceful shutdown. A later SIGTERM or SIGINT ends the process at once, which loses no acknowledged write; a later
 * SIGHUP does not, because a closing terminal may send several.
 */
import type { Readable } from 'node:stream'

const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const

export type StopSignals = {
  /** Resolves with the cause of the first request. Never rejects. */
  readonly requested: Promise<string>
  dispose(): void
}

/** The part of `process` that is used. */
export type SignalSource = {
  on(signal: NodeJS.Signals, listener: (signal: string) => void): unknown
  off(signal: NodeJS.Signals, listener: (signal: string) => void): unknown
}

export function watchStopSignals(
  source: SignalSource,
  onSecond: () => void,
  standardInput: Readable | null,
): StopSignals {
  const { promise, resolve } = Promise.withResolvers<string>()
  let isRequested = false
  const onSignal = (signal: string): void => {
    if (isRequested && signal !== 'SIGHUP') return onSecond()
    isRequested = true
    resolve(signal)
  }
  const onEnd = (): void => {
    if (isRequested) return
    isRequested = true
    resolve('end of standard input')
  }
  for (const signal of SIGNALS) source.on(signal, onSignal)
  standardInput?.on('end', onEnd).on('close', onEnd).on('error', onEnd).resume()
  return {
    requested: promise,
    dispose: () => {
      for (const signal of SIGNALS) source.off(signal, onSignal)
      standardInput?.off('end', onEnd).off('close', onEnd).off('error', onEnd).pause()
    },
  }
}
