/**
 * Remembers which credentials were right and which were wrong, so that a repeat costs no scrypt call. Milvus and HTTP
 * clients send their password with every request. The cache holds SHA-256 digests, in memory only.
 */
import type { User } from '../../../state/auth/model.ts'

const WRONG_MAX = 4_096
const ADDRESSES_PER_CREDENTIAL_MAX = 1_024

/** `key` combines the user name and the password's digest. */
export type Attempt = { readonly name: string; readonly sha256: string; readonly key: string }

/** The addresses from which a password was accepted. Logins with that password from these addresses are not throttled. */
export class KnownAddresses {
  readonly #addresses = new Set<string>()

  has(address: string): boolean {
    return this.#addresses.has(address)
  }

  add(address: string): void {
    addBounded(this.#addresses, address, ADDRESSES_PER_CREDENTIAL_MAX)
  }
}

type Verified = { readonly name: string; readonly hash: string; readonly addresses: KnownAddresses }

export class CredentialCache {
  /** At most one entry for each stored hash. */
  readonly #verified = new Map<string, Verified>()
  readonly #wrong = new Set<string>()

  /** Returns the addresses that have used this password if it was verified for the user, and otherwise undefined. */
  verified({ key }: Attempt): KnownAddresses | undefined {
    return this.#verified.get(key)?.addresses
  }

  addVerified({ key, name }: Attempt, hash: string): void {
    this.#verified.set(key, { name, hash, addresses: new KnownAddresses() })
  }

  isWrong({ key }: Attempt): boolean {
    return this.#wrong.has(key)
  }

  addWrong({ key }: Attempt): void {
    addBounded(this.#wrong, key, WRONG_MAX)
  }

  /** Call it after each change of the users. */
  revalidate(userNamed: (name: string) => User | undefined): void {
    this.#wrong.clear()
    for (const [key, { name, hash }] of this.#verified) {
      const user = userNamed(name)
      if (user?.isEnabled !== true || !user.credentials.hashes.includes(hash)) this.#verified.delete(key)
    }
  }
}

function addBounded(set: Set<string>, item: string, sizeMax: number): void {
  set.add(item)
  if (set.size > sizeMax) set.delete(set.values().next().value as string)
}
