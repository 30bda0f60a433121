/** Publishes the application's calls on the tracing channel `holdfast`. Without a subscriber, a call only tests a flag. */
import { tracingChannel } from 'node:diagnostics_channel'
import type { TraceContext } from '../api/api.ts'
import { type HandleKind, type Method, withOptionCheck } from './unknown-options.ts'

const channel = tracingChannel<TraceContext>('holdfast')

export function trace<Result>(
  operation: string,
  target: string | undefined,
  call: () => Promise<Result>,
): Promise<Result> {
  // The async wrapper turns a synchronous throw into a rejection, so that every `start` has an `asyncEnd`.
  return channel.hasSubscribers ? channel.tracePromise(async () => call(), { operation, target }) : call()
}

/**
 * Returns the methods as the application calls them: each checks its options, and is traced as `kind.name`. They must return
 * promises, except `scan`, which traces its own pages.
 */
export function traced<Methods extends object>(kind: HandleKind, methods: Methods, target?: string): Methods {
  const handle = { ...methods } as Record<string, unknown>
  for (const [name, value] of Object.entries(handle)) {
    if (typeof value !== 'function') continue
    const method = withOptionCheck(kind, name, value as Method)
    handle[name] = (...args: unknown[]): unknown =>
      channel.hasSubscribers && name !== 'scan'
        ? trace(`${kind}.${name}`, target, async () => method(...args))
        : method(...args)
  }
  return handle as Methods
}
