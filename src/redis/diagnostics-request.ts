/** The requests that HOLDFAST.DIAGNOSTICS can make to the process. */

export const PROFILE_KINDS = ['cpu', 'heap'] as const
/** `main` runs the event loop of the node; `search` keeps and searches the loaded collections. */
export const PROFILE_THREADS = ['main', 'search'] as const
/** Keeps a profile to a few megabytes. */
export const PROFILE_MS_MAX = 120_000

export type ProfileRequest = {
  readonly kind: (typeof PROFILE_KINDS)[number]
  readonly thread: (typeof PROFILE_THREADS)[number]
  readonly durationMs: number
}

export type DiagnosticsRequest = ProfileRequest | { readonly kind: 'report' }
