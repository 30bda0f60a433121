/** Reads the body of an authenticated REST request, within the size limit and the memory budget. */
import type { IncomingMessage } from 'node:http'
import type { StorageError } from '../../base/errors/errors.ts'
import { holdRequest, holdValues, type MemoryLease } from '../../base/memory-lease.ts'
import { chargeOf } from '../../env-node/limits/http-limits.ts'
import { OVERHEAD_BYTES, REQUEST_BYTES_MAX } from '../../env-node/limits/limit-settings.ts'
import { RestCode, RestError } from '../../milvus/rest/rest-error.ts'

const COMPRESSED = /\b(gzip|deflate|br|zstd|compress)\b/i
const INCOMPLETE = 'the body is incomplete'
const QUOTE = 0x22
const BACKSLASH = 0x5c
const BRACE = 0x7b

/** Marks the connection as authenticated. The result has a buffer of its own, so that it can be transferred. */
export function readBody(incoming: IncomingMessage, lease: MemoryLease): Promise<Uint8Array<ArrayBuffer>> {
  return new Promise((resolve, reject) => {
    const charge = chargeOf(incoming)
    const declaredBytes = Number(incoming.headers['content-length'] ?? 0)
    const chunks: Buffer[] = []
    let length = 0
    let isRefused = false
    const refuse = (code: number, message: string, status: number): void => {
      isRefused = true
      chunks.length = 0
      reject(new RestError(code, message, status))
    }
    const refuseForNow = (message: string): void => refuse(RestCode.unavailable, message, 503)
    const reserve = (bytes: number): void => {
      if (bytes <= REQUEST_BYTES_MAX) return charge.set(OVERHEAD_BYTES.request + bytes, refuseForNow)
      const refusal = charge.slot.report('request-size')
      refuse(RestCode.tooLarge, `${refusal}; the body is limited to ${REQUEST_BYTES_MAX} bytes`, 413)
    }
    if (charge.slot.isClosed || incoming.destroyed) return refuse(RestCode.badFormat, INCOMPLETE, 400)
    if (!charge.slot.authenticate()) return refuseForNow(charge.slot.report(charge.slot.refusingLimit))
    if (COMPRESSED.test(incoming.headers['content-encoding'] ?? ''))
      return refuse(RestCode.badFormat, 'compressed bodies (Content-Encoding) are not supported', 415)
    const refuseMemory = ({ code, name, message, hint, healsByItself }: StorageError): void => {
      const text = `${code} ${name}: ${message}. ${hint}`
      return healsByItself ? refuseForNow(text) : refuse(RestCode.tooLarge, text, 413)
    }
    const hold = (bytes: number): Promise<void> | undefined => holdRequest(lease, bytes)?.catch(refuseMemory)
    const onData = (chunk: Buffer): void => {
      if (isRefused) return
      charge.onData()
      length += chunk.length
      chunks.push(chunk)
      if (length <= declaredBytes) return
      reserve(length)
      if (hold(length)?.then(() => incoming.resume()) !== undefined) incoming.pause()
    }
    incoming.on('error', () => refuse(RestCode.badFormat, INCOMPLETE, 400))
    incoming.on('end', () => {
      if (isRefused) return
      charge.pin()
      const body = Buffer.allocUnsafeSlow(length)
      let at = 0
      for (const chunk of chunks.splice(0)) at += chunk.copy(body, at)
      // The REST thread's objects and their members come on top of the values that the service admits.
      const holdParsed = (): Promise<void> | null => holdValues(lease, 3 * countObjects(body), 'parsed')
      // The lease of a slow upload has stopped counting, so the request is held again.
      const wait = holdRequest(lease, length)?.then(holdParsed) ?? holdParsed()
      if (wait === null) resolve(body)
      else wait.then(() => resolve(body), refuseMemory)
    })
    if (declaredBytes > REQUEST_BYTES_MAX) return reserve(declaredBytes)
    const start = async (): Promise<void> => {
      await hold(declaredBytes)
      if (!isRefused) reserve(declaredBytes)
      if (!isRefused) incoming.on('data', onData)
    }
    charge.queueBody(OVERHEAD_BYTES.request + declaredBytes, () => void start())
  })
}

/** Counts the opening braces outside strings. */
export function countObjects(json: Uint8Array): number {
  let count = 0
  let isInString = false
  for (let at = 0; at < json.length; at += 1) {
    const byte = json[at]
    if (byte === QUOTE) isInString = !isInString
    else if (byte === BACKSLASH) at += 1
    else if (byte === BRACE && !isInString) count += 1
  }
  return count
}
