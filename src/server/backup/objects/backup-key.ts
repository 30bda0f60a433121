/**
 * The key of an encrypted backup (docs/internals/formats/backup.md): one 32-byte secret, from which a key is
 * derived for each purpose. Encryption is deterministic, so a resumed backup recognises the chunks it already
 * wrote.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createCipheriv, createDecipheriv, createHash, createHmac, timingSafeEqual } from 'node:crypto'

const ALGORITHM = 'aes-256-gcm'
const KEY_PATTERN = /^[0-9a-fA-F]{64}$/
const CHECK_DIGITS = 16
export const NONCE_BYTES = 12
export const TAG_BYTES = 16

export type Sealed = { readonly nonce: Buffer; readonly tag: Buffer; readonly payload: Buffer }

export class BackupKey {
  /** Identifies the key without revealing it. */
  readonly check: string
  readonly #seal: Buffer
  readonly #nonce: Buffer
  readonly #manifest: Buffer

  private constructor(secret: Buffer) {
    const derive = (purpose: string): Buffer =>
      createHash('sha256').update(`holdfast backup ${purpose}\0`).update(secret).digest()
    this.check = derive('check').toString('hex').slice(0, CHECK_DIGITS)
    this.#seal = derive('seal')
    this.#nonce = derive('nonce')
    this.#manifest = derive('manifest')
  }

  /** Null for anything but 64 hexadecimal digits. */
  static parse(text: string): BackupKey | null {
    return KEY_PATTERN.test(text) ? new BackupKey(Buffer.from(text, 'hex')) : null
  }

  /** `header` is authenticated with the payload. */
  seal(header: Uint8Array, payload: Uint8Array): Sealed {
    const nonce = createHmac('sha256', this.#nonce).update(payload).digest().subarray(0, NONCE_BYTES)
    const cipher = createCipheriv(ALGORITHM, this.#seal, nonce, { authTagLength: TAG_BYTES })
    cipher.setAAD(header)
    const sealed = Buffer.concat([cipher.update(payload), cipher.final()])
    return { nonce, tag: cipher.getAuthTag(), payload: sealed }
  }

  /** Throws if the header, payload or key differ from those used to seal it. */
  open(header: Uint8Array, { nonce, tag, payload }: Sealed): Buffer {
    assert(nonce.length === NONCE_BYTES && tag.length === TAG_BYTES)
    const decipher = createDecipheriv(ALGORITHM, this.#seal, nonce, { authTagLength: TAG_BYTES })
    decipher.setAAD(header)
    decipher.setAuthTag(tag)
    return Buffer.concat([decipher.update(payload), decipher.final()])
  }

  /** Returns a hexadecimal HMAC. */
  sign(line: string): string {
    return createHmac('sha256', this.#manifest).update(line, 'latin1').digest('hex')
  }

  hasSigned(line: string, signature: string): boolean {
    const expected = Buffer.from(this.sign(line), 'latin1')
    const found = Buffer.from(signature, 'latin1')
    return expected.length === found.length && timingSafeEqual(expected, found)
  }
}
