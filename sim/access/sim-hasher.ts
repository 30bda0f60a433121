/** Stands in for scrypt: one SHA-256, so that runs stay quick and do not depend on threads. */
import { createHash } from 'node:crypto'
import type { PasswordHasher } from '../../src/env/password-hasher.ts'
import { type Random, randomHex } from '../../src/env/random.ts'

/** Each hasher call completes when the promise from `wait` resolves. */
export function createSimHasher(random: Random, wait: () => Promise<void>): PasswordHasher {
  return {
    newSalt: (bytes) => randomHex(random, bytes),
    scrypt: async (secret, salt) => {
      await wait()
      return createHash('sha256').update(`${salt} ${secret}`).digest('hex')
    },
  }
}
