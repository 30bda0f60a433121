/** Reads configuration, password and key files in the encodings and line endings that editors and shells produce. */
import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { storageError, toStorageError } from '../../base/errors/errors.ts'

/** Stands for bytes that are invalid in the file's encoding. They are harmless in a comment, so callers check values. */
export const REPLACEMENT_CHARACTER = '\uFFFD'
const DOS_END_OF_FILE = '\x1a'

/** Returns the text with LF line endings and no byte order mark. `what` names the file in errors. */
export async function readTextFile(path: string, bytesMax: number, what: string): Promise<string> {
  // Bounded read instead of stat: pipes and devices report no size.
  const bytes = await buffer(createReadStream(path, { end: bytesMax })).catch((thrown: unknown) => {
    const cause = toStorageError(thrown)
    const message = `cannot read ${what} ${path}: ${cause.message}`
    throw storageError('invalidConfiguration', {
      message,
      cause,
      hint: 'Check the path and its permissions.',
    })
  })
  if (bytes.length > bytesMax) {
    const message = `${what} ${path} is larger than ${bytesMax} bytes`
    throw storageError('invalidConfiguration', { message, hint: 'Check that it is the right file.' })
  }
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes)
  if (text.includes('\0')) {
    const message = `${what} ${path} contains NUL bytes: it is not UTF-8, or UTF-16 with a byte order mark`
    throw storageError('invalidConfiguration', { message, hint: 'Save it as UTF-8.' })
  }
  return (text.endsWith(DOS_END_OF_FILE) ? text.slice(0, -1) : text).replaceAll(/\r*\n|\r/g, '\n')
}

/** The encoding of the byte order mark, or else UTF-8. */
function encodingOf([first, second]: Buffer): string {
  if (first === 0xfe && second === 0xff) return 'utf-16be'
  return first === 0xff && second === 0xfe ? 'utf-16le' : 'utf-8'
}
