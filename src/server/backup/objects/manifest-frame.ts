/** The framing of backup and snapshot manifests: one line of ASCII JSON, its SHA-256, and an HMAC if there is a key. */
import { Buffer } from 'node:buffer'
import { sha256Hex } from '../../../base/checksum.ts'
import type { BackupKey } from './backup-key.ts'

const FRAME = /^(\{[^\n]*\}\n)sha256 ([0-9a-f]{64})\n(?:hmac ([0-9a-f]{64})\n)?$/

export function frameManifest(json: string, key: BackupKey | null): Buffer {
  const line = `${toAscii(json)}\n`
  const signature = key === null ? '' : `hmac ${key.sign(line)}\n`
  return Buffer.from(`${line}sha256 ${sha256Hex(Buffer.from(line, 'latin1'))}\n${signature}`, 'latin1')
}

/** Verifies the checksum and parses the JSON. Throws what `corrupt` returns. */
export function unframeManifest(
  bytes: Buffer,
  parse: (json: string) => unknown,
  corrupt: (detail: string) => Error,
): unknown {
  const [, line, expected] = FRAME.exec(bytes.latin1Slice()) ?? []
  if (line === undefined) throw corrupt('it is not a manifest')
  const digest = sha256Hex(Buffer.from(line, 'latin1'))
  if (digest !== expected) throw corrupt(`it has the SHA-256 ${digest}, expected ${expected}`)
  try {
    return parse(line)
  } catch (error) {
    throw corrupt(`its checksum matches, but it is not JSON (${String(error)})`)
  }
}

export function isSignedWith(bytes: Buffer, key: BackupKey): boolean {
  const frame = FRAME.exec(bytes.latin1Slice())
  return key.hasSigned(frame?.[1] ?? '', frame?.[3] ?? '')
}

function toAscii(json: string): string {
  return json.replaceAll(
    /[\u007f-\uffff]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}
