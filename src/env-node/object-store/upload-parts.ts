/**
 * Splits a stream into parts and uploads several at once. Data that fits in one part is one ordinary write.
 *
 * Parts grow after the first thousand, because services limit their number (10,000 on S3). Memory use stays
 * below `PARTS_AT_ONCE` + 2 parts. On any failure, the uploaded parts are removed and the first error is
 * thrown.
 */
import { Buffer } from 'node:buffer'
import type { ObjectInfo } from '../../env/object-store.ts'
import { untilAborted } from './until-aborted.ts'

const PART_BYTES = 8 * 1024 * 1024
const LATE_PART_BYTES = 32 * 1024 * 1024
const EARLY_PARTS = 1_000
const PARTS_AT_ONCE = 4

export type UploadSteps<Upload> = {
  readonly putWhole: (bytes: Buffer) => Promise<ObjectInfo>
  readonly begin: () => Promise<Upload>
  readonly putPart: (upload: Upload, number: number, bytes: Buffer) => Promise<void>
  readonly finish: (upload: Upload) => Promise<ObjectInfo>
  readonly abandon: (upload: Upload) => Promise<void>
}

export async function uploadParts<Upload extends { readonly leavesParts: boolean }>(
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
  steps: UploadSteps<Upload>,
): Promise<ObjectInfo> {
  const parts = splitIntoParts(untilAborted(chunks, signal))
  const first = await parts.next()
  if (first.done === true) return steps.putWhole(Buffer.alloc(0))
  if (first.value.isLast) return steps.putWhole(first.value.bytes)
  const upload = await steps.begin()
  const sender = new PartSender((number, bytes) => steps.putPart(upload, number, bytes))
  // Ignore a failed cleanup: the parts only cost space until a bucket rule removes them, and the outcome of
  // the upload matters more.
  const cleanUp = (): Promise<void> => steps.abandon(upload).catch(ignore)
  try {
    await sender.send(first.value.bytes)
    for await (const { bytes } of parts) await sender.send(bytes)
    await sender.allSent()
    const info = await steps.finish(upload)
    if (upload.leavesParts) await cleanUp()
    return info
  } catch (error) {
    await sender.settled()
    await cleanUp()
    throw error
  }
}

/** Uploads a few parts at once. The first failure is thrown by the next `send` or `allSent`. */
class PartSender {
  readonly #putPart: (number: number, bytes: Buffer) => Promise<void>
  readonly #inFlight = new Set<Promise<void>>()
  #count = 0
  #failure: { readonly error: unknown } | null = null

  constructor(putPart: (number: number, bytes: Buffer) => Promise<void>) {
    this.#putPart = putPart
  }

  /** Resolves when another part can be sent. */
  async send(bytes: Buffer): Promise<void> {
    this.#throwFailure()
    const sending = this.#put(++this.#count, bytes)
    this.#inFlight.add(sending)
    void sending.then(() => this.#inFlight.delete(sending))
    if (this.#inFlight.size >= PARTS_AT_ONCE) await Promise.race(this.#inFlight)
  }

  async allSent(): Promise<void> {
    await this.settled()
    this.#throwFailure()
  }

  async settled(): Promise<void> {
    await Promise.all(this.#inFlight)
  }

  async #put(number: number, bytes: Buffer): Promise<void> {
    try {
      await this.#putPart(number, bytes)
    } catch (error) {
      this.#failure ??= { error }
    }
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure.error
  }
}

type Part = { readonly bytes: Buffer; readonly isLast: boolean }

/** Yields full parts and then the remainder, which is empty only if the input is. */
async function* splitIntoParts(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Part, void> {
  let part = Buffer.allocUnsafe(PART_BYTES)
  let filled = 0
  let count = 0
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; ) {
      // Yield a full part only when more data follows, which shows that it is not the last.
      if (filled === part.length) {
        yield { bytes: part, isLast: false }
        part = Buffer.allocUnsafe(++count < EARLY_PARTS ? PART_BYTES : LATE_PART_BYTES)
        filled = 0
      }
      const length = Math.min(chunk.length - at, part.length - filled)
      part.set(chunk.subarray(at, at + length), filled)
      filled += length
      at += length
    }
  }
  yield { bytes: part.subarray(0, filled), isLast: true }
}

function ignore(): void {}
