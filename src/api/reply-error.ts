/** Converts a Redis error reply to the library's error. */

import { bytesToUtf8 } from '../base/bytes.ts'
import type { ErrorReply } from '../state/keys/reply.ts'
import { HoldfastError } from './holdfast-error.ts'

/** An error line is `PREFIX message`, or `PREFIX 2002 diskFull: message` for an error of the catalogue. */
export function errorOf({ text }: ErrorReply): HoldfastError {
  const line = bytesToUtf8(text)
  const [, prefix = 'ERR', name, message = line] = /^(\S+) (?:\d{4} (\w+): )?(.*)$/s.exec(line) ?? []
  return new HoldfastError({ code: name ?? prefix, message })
}
