/** Password hashing off the event loop. The simulator substitutes a cheap function that takes simulated time. */

export type ScryptParameters = {
  readonly cost: number
  readonly blockSize: number
  readonly parallelization: number
  readonly keyBytes: number
}

/** Secrets, salts and results are in lower-case hexadecimal. */
export interface PasswordHasher {
  /** Generates a salt from a cryptographically secure source, unlike `Random`. */
  newSalt(bytes: number): string
  scrypt(secret: string, salt: string, parameters: ScryptParameters): Promise<string>
}
