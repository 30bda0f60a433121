/** The scrypt parameters of stored password hashes, and the text form in which an RBAC backup carries them. */
import type { Credentials } from './model.ts'

/** With these parameters, each scrypt call uses 32 MiB of memory. */
export const SCRYPT = { cost: 32_768, blockSize: 8, parallelization: 1, keyBytes: 32 } as const
export const SALT_BYTES = 16

const PREFIX = '$holdfast-scrypt$1$'
const SALT = /^[0-9a-f]{32}$/
const HASH = /^[0-9a-f]{64}$/

export function isWellFormed({ salt, hashes }: Credentials): boolean {
  return SALT.test(salt) && hashes.every((hash) => HASH.test(hash))
}

export function formatCredentials({ salt, hashes }: Credentials): string {
  return PREFIX + [salt, ...hashes].join('$')
}

/** Null for any text that `formatCredentials` did not produce, such as a bcrypt hash from Milvus. */
export function parseCredentials(text: string): Credentials | null {
  if (!text.startsWith(PREFIX)) return null
  const [salt = '', ...hashes] = text.slice(PREFIX.length).split('$')
  return isWellFormed({ salt, hashes }) ? { salt, hashes } : null
}
