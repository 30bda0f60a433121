/**
 * Copies one key with its expiry, then reads it back and compares digests. A small key is written in one
 * transaction. A large key is written page by page under a staging name, and only one at a time, which bounds memory.
 * It is renamed once it is complete, so an interruption leaves the target's key as it was.
 */
import { createHash } from 'node:crypto'
import type { ByteString } from '../../../base/bytes.ts'
import { slotOf } from '../../../base/key-slot.ts'
import { ReplyError } from '../../../client/resp-connection.ts'
import { type Page, readExpiringHash, VALUE_TYPES, type ValueType } from './read-value.ts'
import { type RespValue, type ServerConnection } from './server-connection.ts'

const ATTEMPTS = 3
const SMALL_BYTES = 256 * 1024
const PAGE_ITEMS = 500
/** The target size of a page. Pages of large items have fewer items, based on the source's estimate of the key's size. */
const PAGE_BYTES = 2 * 1024 * 1024
/** Without PEXPIRETIME, an expiry is known only to within the time that the requests took. */
const EXPIRY_TOLERANCE_MS = 2_000
/** The staging key of an interrupted import expires this long after its last page. */
const STAGING_TTL_MS = 3_600_000

export type SourceFeatures = { readonly hasExpireTime: boolean; readonly hasFieldExpiry: boolean }

export type CopySettings = SourceFeatures & {
  readonly source: ServerConnection
  readonly target: ServerConnection
  readonly replaces: boolean
  /** Called for each page of a large key. */
  readonly onProgress: () => void
}

export type CopyResult =
  /** `vanished`: the key expired or was deleted on the source. */
  | { readonly kind: 'copied' | 'present' | 'vanished' }
  | { readonly kind: 'incomplete' | 'failed'; readonly reason: string }

type Found = {
  readonly key: ByteString
  readonly name: string
  readonly type: ValueType
  readonly isSmall: boolean
  readonly pageItems: number
  readonly losses: Set<string>
  /**
   * Whether the digest ignores duplicate elements. For a large key it is set only after a mismatch, because it costs memory
   * for each element.
   */
  dropsRepeats: boolean
}

/**
 * An order-independent digest of a key's elements. It can ignore duplicates, because SCAN may return an element twice, for
 * example while Redis shrinks its table.
 */
class Digest {
  value = 0n
  /** The hash prefixes seen so far, grouped by their first byte because a Set holds at most 2^24 values. */
  readonly #seen: Map<number, Set<number>> | null

  constructor({ dropsRepeats }: Found) {
    this.#seen = dropsRepeats ? new Map() : null
  }

  add({ facts }: Page): void {
    for (const fact of facts) {
      const hash = createHash('sha1').update(JSON.stringify(fact)).digest()
      if (this.#isNew(hash)) this.value += BigInt(`0x${hash.toString('hex')}`)
    }
  }

  #isNew(hash: Buffer): boolean {
    if (this.#seen === null) return true
    const [bucket, prefix] = [hash.readUInt8(0), Number(hash.readBigUInt64LE(1) >> 11n)]
    const seen = this.#seen.get(bucket) ?? new Set()
    this.#seen.set(bucket, seen)
    return seen.size < seen.add(prefix).size
  }
}

/** Makes later digests of the key ignore duplicate elements. Returns whether this can change the digest. */
function startDroppingRepeats(found: Found): boolean {
  if (found.dropsRepeats || !['set', 'hash', 'zset'].includes(found.name)) return false
  found.dropsRepeats = true
  return true
}

/**
 * The name is in the slot of `key`, because only a rename within a slot is cheap and stays in one group. It begins with `key`, so that
 * an ACL pattern for the key's prefix covers it. A repeated import finds the same name, and replaces its contents.
 */
function stagingNameOf(key: ByteString): ByteString {
  const slot = slotOf(key)
  for (let number = 0; ; number++) {
    const name = `${key}:holdfast-import:${number}`
    if (slotOf(name) === slot) return name
  }
}

export class KeyCopier {
  readonly #settings: CopySettings
  #lastLarge: Promise<unknown> = Promise.resolve()

  constructor(settings: CopySettings) {
    this.#settings = settings
  }

  /** Rejects only if a connection fails. */
  async copy(key: ByteString): Promise<CopyResult> {
    try {
      const found = await this.#inspect(key)
      if ('kind' in found) return found
      if (found.isSmall) return await this.#copyFound(found)
      const copied = this.#lastLarge.then(() => this.#copyFound(found))
      this.#lastLarge = Promise.allSettled([copied])
      return await copied
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error
      const isGone = (await this.#settings.source.tryCall('EXISTS', key)) === '0'
      return isGone ? { kind: 'vanished' } : { kind: 'failed', reason: error.message }
    }
  }

  async #inspect(key: ByteString): Promise<Found | CopyResult> {
    const { source } = this.#settings
    const reported = await source.call('TYPE', key)
    if (reported === 'none') return { kind: 'vanished' }
    // Kvrocks has a type of its own for bitmaps, which GET converts.
    const name = reported === 'bitmap' ? 'string' : reported
    const type = VALUE_TYPES.get(name)
    if (type === undefined) return { kind: 'failed', reason: `the type ${name} cannot be imported` }
    const [size, estimate] = await Promise.all([
      source.tryCall(type.sizeCommand, key),
      name === 'string' ? null : source.tryCall('MEMORY', 'USAGE', key),
    ])
    // Hosted servers may disable the MEMORY command; the key's size is then judged by its number of items alone.
    const [items, bytes] = (name === 'string' ? [1, size] : [size, estimate]).map(Number) as [number, number]
    const isSmall = size !== null && items < PAGE_ITEMS && bytes < SMALL_BYTES
    const pageItems = Math.max(
      1,
      Math.min(PAGE_ITEMS, Math.floor((PAGE_BYTES * (items || 1)) / (bytes || 1))),
    )
    return { key, name, type, isSmall, pageItems, losses: new Set(), dropsRepeats: isSmall }
  }

  async #copyFound(found: Found): Promise<CopyResult> {
    const { source, target, replaces } = this.#settings
    const { key, losses } = found
    const done = (kind: 'copied' | 'present'): CopyResult =>
      losses.size === 0
        ? { kind }
        : { kind: 'incomplete', reason: `copied without ${[...losses].join(' and ')}` }
    if ((await target.call('EXISTS', key)) === '1') {
      const isEqual = async (): Promise<boolean> =>
        this.#matches(found, await this.#digest(source, found), await this.#expiry(key))
      if ((await isEqual()) || (startDroppingRepeats(found) && (await isEqual()))) return done('present')
      if (!replaces)
        return { kind: 'failed', reason: 'Holdfast has a different key of this name; use --replace' }
    }
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const expiresMs = await this.#expiry(key)
      if (expiresMs === -2 && attempt === 0) return { kind: 'vanished' }
      const written = await this.#write(found, expiresMs)
      // The pages of a large key are read at different times, so read the source again and check that the digest is unchanged.
      const isStable = found.isSmall || written === (await this.#digest(source, found))
      if (isStable && (await this.#matches(found, written, expiresMs))) return done('copied')
      startDroppingRepeats(found)
      if ((await source.call('EXISTS', key)) === '0') {
        await target.call('DEL', key)
        return { kind: 'vanished' }
      }
    }
    return {
      kind: 'incomplete',
      reason: `differs after ${ATTEMPTS} copies; it may be changing on the source`,
    }
  }

  /** As PEXPIRETIME replies: -1 for no expiry, -2 for no key. */
  async #expiry(key: ByteString): Promise<number> {
    const { source, hasExpireTime } = this.#settings
    const time = Number(await source.call(hasExpireTime ? 'PEXPIRETIME' : 'PTTL', key))
    return hasExpireTime || time < 0 ? time : Date.now() + time
  }

  #pages(
    server: ServerConnection,
    { key, name, type, pageItems, losses }: Found,
    destination: ByteString = key,
  ): AsyncIterable<Page> {
    const { hasFieldExpiry } = this.#settings
    const reading = { server, key, destination, pageItems, loses: (what: string) => losses.add(what) }
    return name === 'hash' && hasFieldExpiry ? readExpiringHash(reading) : type.read(reading)
  }

  async #digest(server: ServerConnection, found: Found): Promise<bigint> {
    const digest = new Digest(found)
    for await (const page of this.#pages(server, found)) {
      digest.add(page)
      if (!found.isSmall) this.#settings.onProgress()
    }
    return digest.value
  }

  async #matches(found: Found, digest: bigint, expiresMs: number): Promise<boolean> {
    const { target, hasExpireTime } = this.#settings
    const [name, time] = await Promise.all([
      target.call('TYPE', found.key),
      target.call('PEXPIRETIME', found.key),
    ])
    const isSameExpiry =
      Math.abs(Number(time) - expiresMs) <= (hasExpireTime || expiresMs < 0 ? 0 : EXPIRY_TOLERANCE_MS)
    return name === found.name && isSameExpiry && (await this.#digest(target, found)) === digest
  }

  /** Returns the digest of what it wrote. */
  async #write(found: Found, expiresMs: number): Promise<bigint> {
    const { source, target, onProgress } = this.#settings
    const { key } = found
    const isStaged = !found.isSmall && found.name !== 'string'
    const destination = isStaged ? stagingNameOf(key) : key
    const digest = new Digest(found)
    let commands: (readonly ByteString[])[] = [['DEL', destination]]
    try {
      for await (const page of this.#pages(source, found, destination)) {
        digest.add(page)
        commands = commands.concat(page.commands)
        if (!isStaged) continue
        await this.#transact([...commands.splice(0), ['PEXPIRE', destination, String(STAGING_TTL_MS)]])
        onProgress()
      }
      if (expiresMs >= 0) commands.push(['PEXPIREAT', destination, String(expiresMs)])
      else if (isStaged) commands.push(['PERSIST', destination])
      if (isStaged) commands.push(['RENAME', destination, key])
      await this.#transact(commands)
    } catch (error) {
      if (isStaged && error instanceof ReplyError) await target.tryCall('DEL', destination)
      throw error
    }
    return digest.value
  }

  async #transact(commands: readonly (readonly ByteString[])[]): Promise<void> {
    const { target } = this.#settings
    // Check the sizes before MULTI. Otherwise only the oversized command would be rejected, and EXEC would run the others.
    const oversize = target.refusalOf(commands.flat())
    if (oversize !== null) throw oversize
    const replies = await Promise.all(
      [['MULTI'], ...commands, ['EXEC']].map((words) => target.call<RespValue>(...words)),
    )
    const refusal = (replies.at(-1) as RespValue[]).find((reply) => reply instanceof ReplyError)
    if (refusal !== undefined) throw refusal
  }
}
