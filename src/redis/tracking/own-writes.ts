/**
 * Implements NOLOOP. Change events do not identify the writer, so each write of a NOLOOP client suppresses one change event
 * of its key for that client. If that hides another client's earlier change, the client's own change is delivered in its
 * place. This is safe only if the write really changes the key, so the suppression is cancelled unless the reply proves that
 * it did.
 */
import type { ByteString } from '../../base/bytes.ts'
import { isError, type Reply } from '../../state/keys/reply.ts'
import { lowerCase } from '../lower-case.ts'

type Proof = (reply: Reply, args: readonly ByteString[]) => boolean

const succeeded: Proof = (reply) => !isError(reply)
const counted: Proof = (reply) => typeof reply === 'number' && reply > 0
const deletedAll: Proof = (reply, args) => reply === args.length - 1
/**
 * Whether SET's reply proves a change. It does not with GET, where the reply is the old value, or with EXAT and PXAT, where
 * an expiry in the past may store nothing.
 */
const stored: Proof = (reply, args) =>
  reply !== null && !isError(reply) && !args.slice(3).some((word) => /^(get|[ep]xat)$/.test(lowerCase(word)))

function provenBy(proof: Proof, names: string): (readonly [string, Proof])[] {
  return names.split(' ').map((name) => [name, proof])
}

/** The commands whose reply can prove that they changed each of their keys. */
export const CHANGE_PROOFS: ReadonlyMap<string, Proof> = new Map([
  ...provenBy(stored, 'set'),
  ...provenBy(succeeded, 'decr decrby getset hincrby hmset hset incr incrby lpush mset psetex rpush setex'),
  ...provenBy(counted, 'hdel hsetnx msetnx sadd setnx srem zadd zrem'),
  ...provenBy(deletedAll, 'del unlink'),
])

const NO_AUTHORS: readonly never[] = []

export class OwnWrites<Client> {
  /** The number of changes to suppress, by key and client. */
  readonly #expected = new Map<ByteString, Map<Client, number>>()

  /** Call before the write executes. */
  expect(client: Client, key: ByteString): void {
    const counts = this.#expected.get(key) ?? new Map<Client, number>()
    this.#expected.set(key, counts.set(client, (counts.get(client) ?? 0) + 1))
  }

  /** Removes one suppression. False if none is left, so a change may have been hidden already. */
  cancel(client: Client, key: ByteString): boolean {
    const counts = this.#expected.get(key)
    const count = counts?.get(client)
    if (counts === undefined || count === undefined) return false
    if (count > 1) counts.set(client, count - 1)
    else counts.delete(client)
    if (counts.size === 0) this.#expected.delete(key)
    return true
  }

  /** Returns the clients for which this change of the key is suppressed, and consumes one suppression of each. */
  takeAuthors(key: ByteString): readonly Client[] {
    const counts = this.#expected.get(key)
    if (counts === undefined) return NO_AUTHORS
    const authors = [...counts.keys()]
    for (const author of authors) this.cancel(author, key)
    return authors
  }

  clear(): void {
    this.#expected.clear()
  }
}
