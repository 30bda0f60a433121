/**
 * The driver for S3 and compatible servers (Ceph, MinIO and others), using the AWS SDK.
 *
 * It differs from the SDK's defaults as follows:
 * - It does not retry; `endpoint-guard.ts` does.
 * - The SDK's checksums are off, because older servers reject them. Content-MD5, which all support, protects
 *   uploads.
 * - With a custom endpoint it uses path-style URLs, because names like `bucket.host` rarely resolve there.
 * - Versions are unquoted ETags. In `If-Match`, Ceph requires that form, some servers require quotes, and AWS accepts both.
 * - A `put` response has no modification time, so its `Date` header is used: the same clock, in whole
 *   seconds.
 */
import { Buffer } from 'node:buffer'
import type { Readable } from 'node:stream'
import {
  DeleteObjectsCommand,
  GetObjectCommand,
  HeadObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  type S3ClientConfig,
  type S3ServiceException,
} from '@aws-sdk/client-s3'
import { type ByteRange, OBJECT_BYTES_MAX, type ObjectInfo } from '../../env/object-store.ts'
import { contentSum } from './content-sum.ts'
import type { OnBytes } from './endpoint-guard.ts'
import { refuseWhole } from './object-arguments.ts'
import {
  describeTagged,
  type ObjectDriver,
  type Page,
  type PageRequest,
  type PutOptions,
  type StoredObject,
  WRITE_ID_KEY,
} from './object-driver.ts'
import type { RemotePlace } from './object-url.ts'
import { readBody } from './read-body.ts'

/** Request signing needs a region, even if the server has none. */
const CUSTOM_ENDPOINT_REGION = 'us-east-1'
const CONNECT_MS_MAX = 5_000
/** The guard limits the requests. Above the SDK's default of 50 sockets, a small request would queue behind the transfers. */
const AGENT = { keepAlive: true, maxSockets: Number.POSITIVE_INFINITY }
const BAD_REQUEST = 400
const PRECONDITION_FAILED = 412

export function createS3Driver(place: RemotePlace): ObjectDriver {
  return new S3Driver(place)
}

class S3Driver implements ObjectDriver {
  readonly deleteMax = 1_000
  readonly #client: S3Client
  readonly #bucket: string
  readonly #location: string
  readonly #dates: AnswerDates
  /** Whether this server needs quotes in `If-Match`. Null until a conditional write has succeeded. */
  #quotesTags: boolean | null = null

  constructor(place: RemotePlace) {
    this.#client = new S3Client(configure(place))
    this.#dates = keepDates(this.#client)
    leaveBodiesUnsigned(this.#client)
    this.#bucket = place.bucket
    this.#location = place.location
  }

  async put(key: string, bytes: Buffer, options: PutOptions, abortSignal: AbortSignal): Promise<ObjectInfo> {
    const { condition, writeId } = options
    const input = {
      ...this.#at(key),
      Body: bytes,
      ContentMD5: (await contentSum(bytes)).toString('base64'),
      Metadata: { [WRITE_ID_KEY]: writeId },
      ...(condition?.kind === 'ifAbsent' ? { IfNoneMatch: '*' } : {}),
    }
    const send = async (IfMatch?: string): Promise<ObjectInfo> => {
      const answer = await this.#client.send(new PutObjectCommand({ ...input, IfMatch }), { abortSignal })
      return describeTagged(key, bytes.length, answer.ETag, this.#dates.get(answer))
    }
    return condition?.kind === 'ifVersion' ? this.#putIfMatch(condition.version, send) : send()
  }

  /** Tries both forms of the ETag until one has succeeded. That is safe, because a rejected request wrote nothing. */
  async #putIfMatch(version: string, send: (tag: string) => Promise<ObjectInfo>): Promise<ObjectInfo> {
    let rejection: unknown
    for (const isQuoted of this.#quotesTags === null ? [false, true] : [this.#quotesTags]) {
      try {
        const info = await send(isQuoted ? `"${version}"` : version)
        this.#quotesTags = isQuoted
        return info
      } catch (error) {
        const status = (error as Partial<S3ServiceException>).$metadata?.httpStatusCode
        if (status === PRECONDITION_FAILED) rejection = error
        else if (status === BAD_REQUEST) rejection ??= error
        else throw error
      }
    }
    throw rejection
  }

  async get(
    key: string,
    range: ByteRange | null,
    abortSignal: AbortSignal,
    onBytes: OnBytes,
  ): Promise<Buffer> {
    const Range = range === null ? undefined : `bytes=${range.offset}-${range.offset + range.length - 1}`
    const { Body, ContentLength } = await this.#client.send(
      new GetObjectCommand({ ...this.#at(key), Range }),
      {
        abortSignal,
      },
    )
    const body = Body as Readable
    if (range === null && (ContentLength ?? 0) > OBJECT_BYTES_MAX) {
      body.destroy()
      throw refuseWhole(this.#location, key, ContentLength ?? 0)
    }
    return readBody(body, abortSignal, onBytes)
  }

  async head(key: string, abortSignal: AbortSignal): Promise<StoredObject> {
    const found = await this.#client.send(new HeadObjectCommand(this.#at(key)), { abortSignal })
    return {
      info: describeTagged(key, found.ContentLength, found.ETag, found.LastModified),
      writeId: found.Metadata?.[WRITE_ID_KEY] ?? null,
    }
  }

  async listPage({ prefix, after, limit, token }: PageRequest, abortSignal: AbortSignal): Promise<Page> {
    const command = new ListObjectsV2Command({
      Bucket: this.#bucket,
      Prefix: prefix,
      MaxKeys: limit,
      ContinuationToken: token,
      ...(after === '' ? {} : { StartAfter: after }),
    })
    const {
      Contents = [],
      IsTruncated,
      NextContinuationToken,
    } = await this.#client.send(command, { abortSignal })
    return {
      objects: Contents.map(({ Key, Size, ETag, LastModified }) =>
        describeTagged(Key ?? '', Size, ETag, LastModified),
      ),
      next: IsTruncated === true ? NextContinuationToken : undefined,
    }
  }

  async delete(keys: readonly string[], abortSignal: AbortSignal): Promise<void> {
    const command = new DeleteObjectsCommand({
      Bucket: this.#bucket,
      Delete: { Objects: keys.map((Key) => ({ Key })), Quiet: true },
    })
    // The SDK sends only a CRC32 here; MinIO and others before 2025 require Content-MD5.
    command.middlewareStack.add(
      (next) => async (input) => {
        const { headers, body } = input.request as { headers: Record<string, string>; body: string }
        headers['content-md5'] = (await contentSum(Buffer.from(body))).toString('base64')
        return next(input)
      },
      { step: 'build', name: 'addContentMd5' },
    )
    const { Errors } = await this.#client.send(command, { abortSignal })
    const [first] = Errors ?? []
    if (first === undefined) return
    const message = `${first.Key ?? 'an object'} was not deleted: ${first.Message ?? first.Code ?? 'no reason given'}`
    throw Object.assign(new Error(message), { code: first.Code })
  }

  close(): void {
    this.#client.destroy()
  }

  #at(key: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: key }
  }
}

function configure({ endpoint, region }: RemotePlace): S3ClientConfig {
  const ownRegion = region ?? (endpoint === null ? null : CUSTOM_ENDPOINT_REGION)
  return {
    maxAttempts: 1,
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    requestHandler: { connectionTimeout: CONNECT_MS_MAX, httpAgent: AGENT, httpsAgent: AGENT },
    ...(endpoint === null ? {} : { endpoint, forcePathStyle: true }),
    ...(ownRegion === null ? {} : { region: ownRegion }),
  }
}

/**
 * The signature already covers the body through Content-MD5. Hashing it again would block the event
 * loop.
 */
function leaveBodiesUnsigned(client: S3Client): void {
  client.middlewareStack.add(
    (next) => (request) => {
      const { headers } = request.request as { readonly headers: Record<string, string> }
      headers['x-amz-content-sha256'] = 'UNSIGNED-PAYLOAD'
      return next(request)
    },
    { step: 'build', name: 'leaveBodiesUnsigned' },
  )
}

/** The time of each response, by the server's clock. */
type AnswerDates = WeakMap<object, Date>

function keepDates(client: S3Client): AnswerDates {
  const dates: AnswerDates = new WeakMap()
  client.middlewareStack.add(
    (next) => async (request) => {
      const result = await next(request)
      const { headers } = result.response as { readonly headers?: Readonly<Record<string, string>> }
      const date = new Date(headers?.['date'] ?? '')
      if (!Number.isNaN(date.getTime()) && result.output !== undefined) dates.set(result.output, date)
      return result
    },
    { step: 'deserialize', priority: 'high', name: 'keepDates' },
  )
  return dates
}
