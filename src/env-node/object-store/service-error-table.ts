/**
 * Which error of the catalogue stands for what a service says: one table for code, tests and
 * docs/reference/errors.md, like that of the errnos (`src/base/errno.ts`).
 *
 * A service's own word decides, then the status of gRPC or HTTP. What is in none of them is an
 * `internalError`: not retried, because nobody has thought about what it left behind.
 */
import type { ErrorName } from '../../base/error-catalogue.ts'

/** S3 and what speaks like it, Azure, Google, and the clients' words for what happened before an answer. */
export const SERVICE_ERRORS = {
  // There is none, or there is one already.
  NoSuchKey: 'objectMissing',
  NotFound: 'objectMissing',
  BlobNotFound: 'objectMissing',
  NoSuchBucket: 'bucketMissing',
  ContainerNotFound: 'bucketMissing',
  ContainerDisabled: 'bucketMissing',
  BlobAlreadyExists: 'objectExists',
  PreconditionFailed: 'objectChanged',
  ConditionNotMet: 'objectChanged',
  TargetConditionNotMet: 'objectChanged',
  conditionNotMet: 'objectChanged',
  InvalidRange: 'valueOutOfRange',
  requestedRangeNotSatisfiable: 'valueOutOfRange',
  // Who are you?
  InvalidAccessKeyId: 'authenticationFailed',
  SignatureDoesNotMatch: 'authenticationFailed',
  ExpiredToken: 'authenticationFailed',
  InvalidToken: 'authenticationFailed',
  RequestExpired: 'authenticationFailed',
  RequestTimeTooSkewed: 'authenticationFailed',
  AuthenticationFailed: 'authenticationFailed',
  InvalidAuthenticationInfo: 'authenticationFailed',
  NoAuthenticationInformation: 'authenticationFailed',
  authError: 'authenticationFailed',
  CredentialsProviderError: 'clientConfiguration',
  // You may not.
  AccessDenied: 'serviceAccessDenied',
  AccountIsDisabled: 'serviceAccessDenied',
  AuthorizationFailure: 'serviceAccessDenied',
  AuthorizationPermissionMismatch: 'serviceAccessDenied',
  InsufficientAccountPermissions: 'serviceAccessDenied',
  forbidden: 'serviceAccessDenied',
  // Not here.
  AuthorizationHeaderMalformed: 'clientConfiguration',
  InvalidBucketName: 'clientConfiguration',
  PermanentRedirect: 'clientConfiguration',
  // Not so fast: nothing was done.
  SlowDown: 'serviceBusy',
  ServerBusy: 'serviceBusy',
  Throttling: 'serviceBusy',
  ThrottlingException: 'serviceBusy',
  RequestLimitExceeded: 'serviceBusy',
  TooManyRequests: 'serviceBusy',
  rateLimitExceeded: 'serviceBusy',
  userRateLimitExceeded: 'serviceBusy',
  // Two writers at the same instant: the next attempt is told who was first.
  ConditionalRequestConflict: 'serviceBusy',
  OperationAborted: 'serviceBusy',
  // Its own fault.
  InternalError: 'serviceFailed',
  InternalFailure: 'serviceFailed',
  ServiceUnavailable: 'serviceFailed',
  OperationTimedOut: 'serviceFailed',
  backendError: 'serviceFailed',
  internalError: 'serviceFailed',
  // On the way.
  RequestTimeout: 'networkTimeout',
  TimeoutError: 'networkTimeout',
  REQUEST_SEND_ERROR: 'connectionLost',
  // Azure's client reports a truncated reply as one of these. The guard recognises its own aborts by their signal.
  AbortError: 'connectionLost',
  PARSE_ERROR: 'connectionLost',
  IncompleteBody: 'connectionLost',
  ERR_STREAM_PREMATURE_CLOSE: 'connectionLost',
  BadDigest: 'transferDamaged',
  Md5Mismatch: 'transferDamaged',
  XAmzContentSHA256Mismatch: 'transferDamaged',
  FILE_NO_UPLOAD: 'transferDamaged',
} as const satisfies Record<string, ErrorName>

export const HTTP_ERRORS = {
  400: 'requestRefused',
  401: 'authenticationFailed',
  403: 'serviceAccessDenied',
  404: 'objectMissing',
  405: 'requestRefused',
  408: 'networkTimeout',
  409: 'requestRefused',
  411: 'requestRefused',
  412: 'objectChanged',
  413: 'requestRefused',
  416: 'valueOutOfRange',
  429: 'serviceBusy',
  500: 'serviceFailed',
  501: 'requestRefused',
  502: 'serviceFailed',
  503: 'serviceFailed',
  504: 'serviceFailed',
} as const satisfies Record<number, ErrorName>

/** For a status without a row above, by its first digit: proxies and gateways add their own. */
export const HTTP_CLASS_ERRORS: Readonly<Record<number, ErrorName>> = {
  4: 'requestRefused',
  5: 'serviceFailed',
}

/** By number, as gRPC clients report them; 0 is no error and 2, UNKNOWN, says nothing. */
export const GRPC_ERRORS = {
  1: 'cancelled',
  3: 'requestRefused',
  4: 'networkTimeout',
  5: 'objectMissing',
  6: 'objectExists',
  7: 'serviceAccessDenied',
  8: 'serviceBusy',
  9: 'objectChanged',
  10: 'serviceBusy',
  11: 'valueOutOfRange',
  12: 'requestRefused',
  13: 'serviceFailed',
  14: 'connectionFailed',
  15: 'checksumMismatch',
  16: 'authenticationFailed',
} as const satisfies Record<number, ErrorName>

export const GRPC_NAMES: Readonly<Record<keyof typeof GRPC_ERRORS, string>> = {
  1: 'CANCELLED',
  3: 'INVALID_ARGUMENT',
  4: 'DEADLINE_EXCEEDED',
  5: 'NOT_FOUND',
  6: 'ALREADY_EXISTS',
  7: 'PERMISSION_DENIED',
  8: 'RESOURCE_EXHAUSTED',
  9: 'FAILED_PRECONDITION',
  10: 'ABORTED',
  11: 'OUT_OF_RANGE',
  12: 'UNIMPLEMENTED',
  13: 'INTERNAL',
  14: 'UNAVAILABLE',
  15: 'DATA_LOSS',
  16: 'UNAUTHENTICATED',
}
