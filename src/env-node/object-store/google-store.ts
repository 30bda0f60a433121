/**
 * The Google Cloud Storage driver, using Google's SDK. It does not retry; `endpoint-guard.ts` does.
 *
 * It uses application default credentials: GOOGLE_APPLICATION_CREDENTIALS, `gcloud auth`, or the host's. The
 * SDK cannot abort most requests, so an abandoned one ends at its own timeout.
 */
import type { Buffer } from 'node:buffer'
import { once } from 'node:events'
import { addAbortSignal, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { type Bucket, type File, type FileMetadata, Storage } from '@google-cloud/storage'
import { type ByteRange, OBJECT_BYTES_MAX, type ObjectInfo } from '../../env/object-store.ts'
import { contentSum } from './content-sum.ts'
import type { OnBytes } from './endpoint-guard.ts'
import { refuseWhole } from './object-arguments.ts'
import {
  type ObjectDriver,
  type Page,
  type PageRequest,
  type PutOptions,
  type StoredObject,
  WRITE_ID_KEY,
} from './object-driver.ts'
import type { RemotePlace } from './object-url.ts'
import { BULK_BYTES_MIN } from './progress-timeout.ts'
import { readBody } from './read-body.ts'

const LISTENERS_OF_CLIENT = 20
/** The SDK's request timeout, which ends abandoned requests that cannot be aborted. */
const REQUEST_MS_MAX = 60_000
/** The SDK's timeout ignores progress, so a bulk upload needs one that outlasts a full transfer window on the slowest link. */
const UPLOAD_MS_MAX = 40 * 60_000

export function createGoogleDriver(place: RemotePlace): ObjectDriver {
  return new GoogleDriver(place)
}

type Answer = Readable & { readonly headers: Readonly<Record<string, string>> }

class GoogleDriver implements ObjectDriver {
  readonly deleteMax = 1
  readonly #location: string
  readonly #bucket: Bucket
  /** The same bucket through a client with `UPLOAD_MS_MAX`. The SDK ignores the timeout of a single request. */
  readonly #bulkBucket: Bucket

  constructor(place: RemotePlace) {
    this.#location = place.location
    const options = {
      // Object operations need no project ID, but the SDK would look one up, which needs extra permissions.
      projectId: 'none',
      retryOptions: { autoRetry: false, maxRetries: 0 },
      ...(place.endpoint === null ? {} : { apiEndpoint: place.endpoint }),
      // The SDK treats any other endpoint as an emulator, and would not authenticate. If it finds no credentials, it still sends the request.
      useAuthWithCustomEndpoint: true,
    }
    const storage = new Storage({ ...options, timeout: REQUEST_MS_MAX })
    this.#bucket = storage.bucket(place.bucket)
    const { authClient } = storage
    this.#bulkBucket = new Storage({ ...options, authClient, timeout: UPLOAD_MS_MAX }).bucket(place.bucket)
  }

  async put(
    key: string,
    bytes: Buffer,
    { condition, writeId }: PutOptions,
    signal: AbortSignal,
  ): Promise<ObjectInfo> {
    // Generation 0 means that the object must not exist.
    const present = condition?.kind === 'ifVersion' ? condition.version : 0
    const ifGeneration = condition === null ? null : present
    const bucket = bytes.length < BULK_BYTES_MIN ? this.#bucket : this.#bulkBucket
    return upload(bucket.file(key), bytes, { [WRITE_ID_KEY]: writeId }, signal, ifGeneration)
  }

  async get(key: string, range: ByteRange | null, signal: AbortSignal, onBytes: OnBytes): Promise<Buffer> {
    const body = this.#bucket.file(key).createReadStream({
      validation: false,
      decompress: false,
      ...(range === null ? {} : { start: range.offset, end: range.offset + range.length - 1 }),
    })
    const sizeBytes = await beginAnswer(body, signal)
    if (sizeBytes > OBJECT_BYTES_MAX) {
      body.destroy()
      throw refuseWhole(this.#location, key, sizeBytes)
    }
    return readBody(body, signal, onBytes)
  }

  async head(key: string): Promise<StoredObject> {
    const [metadata] = await this.#bucket.file(key).getMetadata()
    const writeId = metadata.metadata?.[WRITE_ID_KEY]
    return { info: describe(key, metadata), writeId: typeof writeId === 'string' ? writeId : null }
  }

  async listPage({ prefix, after, limit, token }: PageRequest): Promise<Page> {
    const [files, next] = await this.#bucket.getFiles({
      prefix,
      autoPaginate: false,
      // Request one extra result, because `startOffset` is inclusive.
      maxResults: limit + 1,
      ...(after === '' ? {} : { startOffset: after }),
      ...(token === undefined ? {} : { pageToken: token }),
    })
    return {
      objects: files
        .filter(({ name }) => !name.includes('~'))
        .map(({ name, metadata }) => describe(name, metadata)),
      next: (next as { readonly pageToken?: string } | null)?.pageToken,
    }
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.#bucket.file(key).delete({ ignoreNotFound: true })
  }

  close(): void {}
}

/**
 * Resolves to the body size once the response headers arrive. Destroying the stream earlier would make the
 * SDK throw an uncatchable error when the response arrives, so an abandoned request is destroyed only then.
 */
async function beginAnswer(body: Readable, signal: AbortSignal): Promise<number> {
  // Ignore errors of an abandoned response.
  body.on('error', () => undefined)
  // Raise the listener limit: the SDK adds eleven listeners right after this event, and Node.js would warn of a leak.
  body.once('response', (answer: Answer) => answer.setMaxListeners(LISTENERS_OF_CLIENT))
  const headed = once(body, 'response', { signal }) as Promise<[Answer]>
  // The SDK sends the request only on the first read.
  body.read(0)
  try {
    const [answer] = await headed
    return Number(answer.headers['content-length'] ?? 0)
  } catch (error) {
    body.once('response', () => queueMicrotask(() => body.destroy()))
    throw error
  }
}

async function upload(
  file: File,
  bytes: Buffer,
  metadata: Readonly<Record<string, string>>,
  signal: AbortSignal,
  ifGeneration: string | number | null,
): Promise<ObjectInfo> {
  const stream = file.createWriteStream({
    resumable: false,
    // Disable the SDK's validation, which runs after the upload and deletes a mismatched object. Send the checksum instead, so
    // that the service rejects a corrupt upload.
    validation: false,
    metadata: {
      contentType: 'application/octet-stream',
      md5Hash: (await contentSum(bytes)).toString('base64'),
      metadata: { ...metadata },
    },
    ...(ifGeneration === null ? {} : { preconditionOpts: { ifGenerationMatch: ifGeneration as number } }),
  })
  addAbortSignal(signal, stream)
  stream.end(bytes)
  await finished(stream)
  return describe(file.name, file.metadata)
}

function describe(key: string, { size, generation, updated }: FileMetadata): ObjectInfo {
  return {
    name: key,
    sizeBytes: Number(size ?? 0),
    version: String(generation ?? ''),
    modifiedMs: Date.parse(updated ?? ''),
  }
}
