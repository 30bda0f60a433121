/** scrypt on the libuv thread pool. */
import { Buffer } from 'node:buffer'
import { randomBytes, scrypt } from 'node:crypto'
import type { PasswordHasher } from '../env/password-hasher.ts'

export function createNodePasswordHasher(): PasswordHasher {
  return {
    newSalt: (bytes) => randomBytes(bytes).toString('hex'),
    scrypt: (secret, salt, { keyBytes, ...parameters }) =>
      new Promise((resolve, reject) => {
        // scrypt needs slightly more than 128 * N * r bytes.
        const options = { ...parameters, maxmem: 256 * parameters.cost * parameters.blockSize }
        scrypt(Buffer.from(secret, 'hex'), Buffer.from(salt, 'hex'), keyBytes, options, (error, key) =>
          error === null ? resolve(key.toString('hex')) : reject(error),
        )
      }),
  }
}
