/**
 * Maps the errors of cloud services to catalogue errors. Code, tests and docs/reference/errors.md all use
 * this table, like the errno table (`src/base/errno.ts`).
 *
 * The service's own error code takes precedence over the gRPC or HTTP status, except over 429. An unlisted error is an
 * `internalError` and is not retried, because its side effects are unknown.
 */
import type { ErrorName } from '../../base/errors/error-catalogue.ts'

/**
 * Error codes of S3 and compatible servers, Azure and Google, and the SDKs' codes for failures before a
 * response.
 */
export const SERVICE_ERRORS = {
  // Missing objects and failed conditions.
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
  // Authentication.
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
  // Authorization.
  AccessDenied: 'serviceAccessDenied',
  AccountIsDisabled: 'serviceAccessDenied',
  AuthorizationFailure: 'serviceAccessDenied',
  AuthorizationPermissionMismatch: 'serviceAccessDenied',
  InsufficientAccountPermissions: 'serviceAccessDenied',
  forbidden: 'serviceAccessDenied',
  // Wrong region or bucket.
  AuthorizationHeaderMalformed: 'clientConfiguration',
  IllegalLocationConstraintException: 'clientConfiguration',
  InvalidBucketName: 'clientConfiguration',
  PermanentRedirect: 'clientConfiguration',
  // Throttling: the request was not executed.
  SlowDown: 'serviceBusy',
  ServerBusy: 'serviceBusy',
  Throttling: 'serviceBusy',
  ThrottlingException: 'serviceBusy',
  RequestLimitExceeded: 'serviceBusy',
  TooManyRequests: 'serviceBusy',
  rateLimitExceeded: 'serviceBusy',
  userRateLimitExceeded: 'serviceBusy',
  // Conflicts between concurrent writers. A retry reveals which writer won.
  ConditionalRequestConflict: 'serviceBusy',
  OperationAborted: 'serviceBusy',
  // Server errors.
  InternalError: 'serviceFailed',
  InternalFailure: 'serviceFailed',
  ServiceUnavailable: 'serviceFailed',
  OperationTimedOut: 'serviceFailed',
  backendError: 'serviceFailed',
  internalError: 'serviceFailed',
  // Network errors.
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

/**
 * The fallback for an HTTP status that has no entry of its own, by its first digit. Proxies and gateways use nonstandard
 * statuses. A redirect means that the URL names the wrong region or endpoint.
 */
export const HTTP_CLASS_ERRORS: Readonly<Record<number, ErrorName>> = {
  3: 'clientConfiguration',
  4: 'requestRefused',
  5: 'serviceFailed',
}

/** By gRPC status code. 0 is success, and 2 (UNKNOWN) carries no information. */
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
