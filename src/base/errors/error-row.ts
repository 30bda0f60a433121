/**
 * The columns of the error catalogue.
 *
 * `healsByItself` means that Holdfast detects when the cause is gone and resumes without a restart or a
 * command. It does not mean that the cause goes away by itself.
 */

export const ERROR_TYPES = [
  'temporary',
  'permanent',
  'corruption',
  'resourceExhausted',
  'configuration',
  'network',
  'permission',
] as const
export type ErrorType = (typeof ERROR_TYPES)[number]

/** For each error type, what the caller should do and whether the same request may be retried. */
export const TYPE_ADVICE = {
  temporary: { retryable: true, advice: 'retry' },
  network: { retryable: true, advice: 'retry' },
  resourceExhausted: { retryable: true, advice: 'wait, then retry' },
  configuration: { retryable: false, advice: 'fix the configuration' },
  permission: { retryable: false, advice: 'grant access' },
  permanent: { retryable: false, advice: 'change the request or the system; a retry fails again' },
  corruption: { retryable: false, advice: 'repair from a good copy' },
} as const satisfies Record<ErrorType, { readonly retryable: boolean; readonly advice: string }>

/** The first word of a Redis error line; client libraries act on it. */
export type RedisPrefix =
  'ERR' | 'MISCONF' | 'LOADING' | 'CLUSTERDOWN' | 'TRYAGAIN' | 'READONLY' | 'OOM' | 'NOPERM' | 'WRONGPASS'

export type ErrorRow = {
  readonly code: number
  readonly type: ErrorType
  readonly healsByItself: boolean
  readonly redis: RedisPrefix
  readonly httpStatus: number
  /** One sentence that says what happened. It is the default message. */
  readonly what: string
  /** The remedy for the operator or caller. */
  readonly hint: string
  /** The error takes the type of its cause; `type` applies only if it has none. */
  readonly inheritsType?: boolean
}
