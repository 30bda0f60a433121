/**
 * Runs one scrypt call at a time. The calls share the libuv thread pool with disk I/O and take 32 MiB each, so a flood
 * of logins must not run them in parallel. The callers bound the queue: the authenticator limits pending logins, and the
 * change queue limits pending user changes.
 */

import type { PasswordHasher } from '../../../env/password-hasher.ts'
import { SALT_BYTES, SCRYPT } from '../../../state/auth/credentials.ts'

export type Hash = (sha256: string, salt: string) => Promise<string>

export class HashQueue {
  readonly #hasher: PasswordHasher
  readonly #waiting: (() => void)[] = []
  #isBusy = false

  constructor(hasher: PasswordHasher) {
    this.#hasher = hasher
  }

  newSalt(): string {
    return this.#hasher.newSalt(SALT_BYTES)
  }

  /** A change goes ahead of the waiting logins, so that an administrator can act during a flood. */
  async run<Result>(kind: 'login' | 'change', job: (hash: Hash) => Promise<Result>): Promise<Result> {
    if (this.#isBusy) {
      await new Promise<void>((resolve) => {
        if (kind === 'change') this.#waiting.unshift(resolve)
        else this.#waiting.push(resolve)
      })
    }
    this.#isBusy = true
    try {
      return await job((sha256, salt) => this.#hasher.scrypt(sha256, salt, SCRYPT))
    } finally {
      const next = this.#waiting.shift()
      this.#isBusy = next !== undefined
      next?.()
    }
  }
}
