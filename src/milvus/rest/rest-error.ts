/** A failed REST request. As in Milvus, most failures have HTTP status 200 and a nonzero `code` in the body. */

/** Milvus' error codes for failures that occur only in the REST API. RPC failures keep their own codes. */
export const RestCode = {
  unavailable: 2,
  internal: 5,
  rateLimit: 8,
  unimplemented: 10,
  schemaMismatch: 109,
  indexNotFound: 700,
  parameterInvalid: 1100,
  tooLarge: 1102,
  notPermitted: 1401,
  notAuthenticated: 1800,
  badFormat: 1801,
  missingField: 1802,
  badRow: 1804,
  timeout: 10_001,
} as const

export type RestFailure = { readonly status: number; readonly code: number; readonly message: string }

export class RestError extends Error implements RestFailure {
  override readonly name = 'RestError'
  readonly code: number
  readonly status: number

  constructor(code: number, message: string, status = 200) {
    super(message)
    this.code = code
    this.status = status
  }
}

export function invalid(message: string): RestError {
  return new RestError(RestCode.parameterInvalid, message)
}
