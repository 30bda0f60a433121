import type { ByteString } from '../base/bytes.ts'

/** Printable ASCII without spaces, so that CLIENT LIST can print the name as one word. */
export function isClientName(name: ByteString): boolean {
  return /^[!-~]*$/.test(name)
}
