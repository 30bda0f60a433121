/** The requests that HOLDFAST.DIAGNOSTICS can make to the process. */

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

export type DiagnosticsRequest = ProfileRequest | { readonly kind: 'report' }
