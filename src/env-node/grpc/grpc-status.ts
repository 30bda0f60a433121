/** The gRPC status codes that the server sends. */
export const Status = {
  ok: 0,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
} as const

export type StatusCode = (typeof Status)[keyof typeof Status]

/** Thrown by a handler to end its call with this status. */
export class StatusError extends Error {
  readonly code: StatusCode

  constructor(code: StatusCode, message: string) {
    super(message)
    this.code = code
  }
}
