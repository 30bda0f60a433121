/** The requests that HOLDFAST.DIAGNOSTICS can make to the process. */
import type { LogLevel } from '../../base/log-levels.ts'

export const PROFILE_KINDS = ['cpu', 'heap'] as const
/** `main` runs the node's event loop; `search` holds the loaded collections and runs searches on them. */
export const PROFILE_THREADS = ['main', 'search'] as const
/** The maximum duration of a profile, which limits its size to a few megabytes. */
export const PROFILE_MS_MAX = 120_000

export type ProfileRequest = {
  readonly kind: (typeof PROFILE_KINDS)[number]
  readonly thread: (typeof PROFILE_THREADS)[number]
  readonly durationMs: number
}

/** The maximum duration of a log level override: one day. */
export const LOG_OVERRIDE_MS_MAX = 86_400_000

export type LogLevelOverride = { readonly level: LogLevel; readonly durationMs: number }

export type LogLevelState = {
  readonly level: LogLevel
  /** The `log-level` option, which applies again when the override expires. */
  readonly configured: LogLevel
  /** The time until the override expires, or null if there is none. */
  readonly remainingMs: number | null
}

export type DiagnosticsRequest =
  | ProfileRequest
  | { readonly kind: 'report' }
  | { readonly kind: 'logLevel'; readonly override?: LogLevelOverride }
