/** What belongs to one `Database` and is not stored: `maxWaitMs`, the receiver of its warnings and the rules of its tables. */
import type { ConnectOptions, LogEntry } from '../api/api.ts'
import { invalidArgument } from '../api/arguments.ts'
import type { CallGate } from './call-gate.ts'
import type { ReadBatches } from './read-batches.ts'
import { NamedRules } from './tables/named-rules.ts'
import { outside } from './transactions/callback-context.ts'
import type { Origin, Transport } from './transport.ts'

/** A message can contain names from a request, so a handle logs only this many different warnings. */
const WARNINGS_MAX = 1_000
const TIMER_MS_MAX = 2 ** 31 - 1

export type HandlePolicy = {
  readonly maxWaitMs?: number | undefined
  readonly namedRules: NamedRules
  readonly onLog: (entry: LogEntry) => void
  /** Logs a warning, unless the handle has already logged the same message. */
  readonly warnOnce: (message: string, fields?: LogEntry['fields']) => void
}

/** The transport that the parts of one `Database` share. */
export type HandleTransport = Transport & {
  readonly origin: Origin
  readonly policy: HandlePolicy
  readonly reads: ReadBatches
  readonly gate: CallGate | null
}

export function createPolicy({
  maxWaitMs,
  onLog: given = logToStandardError,
}: Pick<ConnectOptions, 'maxWaitMs' | 'onLog'>): HandlePolicy {
  if (typeof given !== 'function') throw invalidArgument('onLog must be a function')
  if (
    maxWaitMs !== undefined &&
    !(typeof maxWaitMs === 'number' && maxWaitMs >= 0 && maxWaitMs <= TIMER_MS_MAX)
  )
    throw invalidArgument(`maxWaitMs must be a number from 0 to ${TIMER_MS_MAX}`)
  // The receiver may write, whichever call has caused the entry.
  const onLog = (entry: LogEntry): void => outside(() => given(entry))
  const logged = new Set<string>()
  return {
    maxWaitMs,
    namedRules: new NamedRules(),
    onLog,
    warnOnce(message, fields = {}) {
      if (logged.has(message) || logged.size >= WARNINGS_MAX) return
      logged.add(message)
      onLog({ level: 'warning', message, fields })
    },
  }
}

function logToStandardError({ level, message, fields }: LogEntry): void {
  // oxlint-disable-next-line no-console -- unlike process.stderr, the console survives a closed pipe
  console.error('holdfast: %s: %s %j', level, message, fields)
}
