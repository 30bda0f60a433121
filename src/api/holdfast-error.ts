/** The error with which every call of the library rejects. */

/** The fields of an error as plain data, which can cross threads. */
export type ErrorFields = {
  readonly code: string
  readonly message: string
  readonly hint?: string | undefined
}

export class HoldfastError extends Error {
  override readonly name = 'HoldfastError'
  /** A stable name such as `diskFull`, `collectionNotFound` or `WRONGTYPE`. */
  readonly code: string
  /** The remedy, if the message does not give one. */
  readonly hint: string | undefined

  constructor({ code, message, hint }: ErrorFields, options?: { readonly cause: unknown }) {
    super(message, options)
    this.code = code
    this.hint = hint
  }
}
