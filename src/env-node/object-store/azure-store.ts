/**
 * The Azure Blob Storage driver, using Microsoft's SDK. It does not retry; `endpoint-guard.ts` does.
 *
 * Credentials come from the variables that the Azure CLI reads: AZURE_STORAGE_ACCOUNT (or `account` in the URL) with
 * AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or else AZURE_STORAGE_CONNECTION_STRING.
 */
import type { Buffer } from 'node:buffer'
import type { Readable } from 'node:stream'
import {
  AnonymousCredential,
  BlobServiceClient,
  type BlockBlobClient,
  type ContainerClient,
  type ContainerListBlobFlatSegmentResponse,
  type StoragePipelineOptions,
  StorageSharedKeyCredential,
} from '@azure/storage-blob'
import { storageError } from '../../base/errors/errors.ts'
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

type Environment = Readonly<Record<string, string | undefined>>

/** The number of cached continuation tokens. Emulators and older service versions ignore `startFrom`. */
const BOOKMARKS_MAX = 16
const PAGE_MAX = 5_000

export function createAzureDriver(place: RemotePlace, environment: Environment = process.env): ObjectDriver {
  return new AzureDriver(place, connect(place, environment).getContainerClient(place.bucket))
}

class AzureDriver implements ObjectDriver {
  /** The service has batch deletes, but their multipart response would have to be parsed. */
  readonly deleteMax = 1
  readonly #location: string
  readonly #container: ContainerClient
  readonly #bookmarks = new Map<string, string>()
  #honoursStartFrom = true

  constructor(place: RemotePlace, container: ContainerClient) {
    this.#location = place.location
    this.#container = container
  }

  async put(key: string, bytes: Buffer, options: PutOptions, abortSignal: AbortSignal): Promise<ObjectInfo> {
    const { condition, writeId } = options
    const answer = await this.#blob(key).upload(bytes, bytes.length, {
      abortSignal,
      transactionalContentMD5: await contentSum(bytes),
      metadata: { [WRITE_ID_KEY]: writeId },
      conditions: {
        ...(condition?.kind === 'ifAbsent' ? { ifNoneMatch: '*' } : {}),
        ...(condition?.kind === 'ifVersion' ? { ifMatch: `"${condition.version}"` } : {}),
      },
    })
    return describeTagged(key, bytes.length, answer.etag, answer.lastModified)
  }

  async get(
    key: string,
    range: ByteRange | null,
    abortSignal: AbortSignal,
    onBytes: OnBytes,
  ): Promise<Buffer> {
    const answer = await this.#blob(key).download(range?.offset ?? 0, range?.length, {
      abortSignal,
      maxRetryRequests: 0,
    })
    const body = answer.readableStreamBody as Readable
    const sizeBytes = answer.contentLength ?? 0
    if (range === null && sizeBytes > OBJECT_BYTES_MAX) {
      body.destroy()
      throw refuseWhole(this.#location, key, sizeBytes)
    }
    return readBody(body, abortSignal, onBytes).catch((error: Error) => {
      // The SDK reports a download that ends early as a plain error, without a code or the socket's error.
      throw Object.assign(new Error(error.message), { code: 'IncompleteBody' })
    })
  }

  async head(key: string, abortSignal: AbortSignal): Promise<StoredObject> {
    const found = await this.#blob(key).getProperties({ abortSignal })
    return {
      info: describeTagged(key, found.contentLength, found.etag, found.lastModified),
      writeId: found.metadata?.[WRITE_ID_KEY] ?? null,
    }
  }

  async listPage({ prefix, after, limit, token }: PageRequest, abortSignal: AbortSignal): Promise<Page> {
    if (after > prefix && !after.startsWith(prefix)) return { objects: [], next: undefined }
    const bookmark = this.#honoursStartFrom ? undefined : this.#bookmarks.get(`${prefix}\n${after}`)
    const continuationToken = token ?? bookmark
    const startFrom = continuationToken === undefined && after > prefix ? { startFrom: after } : {}
    // `startFrom` is inclusive. A service that ignores it must pass all earlier names, so its pages are large.
    const skipsNames = !this.#honoursStartFrom && after !== '' && bookmark === undefined
    const pages = this.#container.listBlobsFlat({ prefix, abortSignal, ...startFrom }).byPage({
      maxPageSize: skipsNames ? PAGE_MAX : 'startFrom' in startFrom ? limit + 1 : limit,
      ...(continuationToken === undefined ? {} : { continuationToken }),
    })
    const page = (await pages.next()).value as ContainerListBlobFlatSegmentResponse
    const objects = page.segment.blobItems.map(({ name, properties }) =>
      describeTagged(name, properties.contentLength, properties.etag, properties.lastModified),
    )
    if (objects.some(({ name }) => name < after)) this.#honoursStartFrom = false
    const next = page.continuationToken || undefined
    const last = objects.at(-1)
    if (last !== undefined && next !== undefined) this.#remember(prefix, last.name, next)
    return { objects, next }
  }

  async delete(keys: readonly string[], abortSignal: AbortSignal): Promise<void> {
    for (const key of keys) await this.#blob(key).deleteIfExists({ abortSignal, deleteSnapshots: 'include' })
  }

  close(): void {}

  #blob(key: string): BlockBlobClient {
    return this.#container.getBlockBlobClient(key)
  }

  #remember(prefix: string, last: string, token: string): void {
    this.#bookmarks.set(`${prefix}\n${last}`, token)
    const [oldest] = this.#bookmarks.keys()
    if (this.#bookmarks.size > BOOKMARKS_MAX && oldest !== undefined) this.#bookmarks.delete(oldest)
  }
}

function connect(place: RemotePlace, environment: Environment): BlobServiceClient {
  const {
    AZURE_STORAGE_CONNECTION_STRING,
    AZURE_STORAGE_ACCOUNT,
    AZURE_STORAGE_KEY,
    AZURE_STORAGE_SAS_TOKEN,
  } = environment
  const account = place.account ?? AZURE_STORAGE_ACCOUNT
  const hasOwnSecret = account !== undefined && (AZURE_STORAGE_KEY ?? AZURE_STORAGE_SAS_TOKEN) !== undefined
  if (!hasOwnSecret && AZURE_STORAGE_CONNECTION_STRING !== undefined)
    return connectByString(place, AZURE_STORAGE_CONNECTION_STRING, account)
  if (account === undefined) throw refuse(`${place.location}: the account is not known`)
  const url = place.endpoint ?? `https://${account}.blob.core.windows.net`
  if (AZURE_STORAGE_KEY !== undefined)
    return new BlobServiceClient(
      url,
      new StorageSharedKeyCredential(account, AZURE_STORAGE_KEY),
      pipelineOptions(),
    )
  if (AZURE_STORAGE_SAS_TOKEN !== undefined)
    return new BlobServiceClient(
      `${url}?${AZURE_STORAGE_SAS_TOKEN.replace(/^\?/, '')}`,
      new AnonymousCredential(),
      pipelineOptions(),
    )
  throw refuse(`${place.location}: there are no credentials for the account ${account}`)
}

/** A connection string selects an account too. It must be the named one, or the objects would go to another place. */
function connectByString(
  { location, endpoint }: RemotePlace,
  text: string,
  account: string | undefined,
): BlobServiceClient {
  let client: BlobServiceClient
  try {
    client = BlobServiceClient.fromConnectionString(text, pipelineOptions())
  } catch {
    // The SDK's error may quote the string, which is a secret.
    throw refuse(`${location}: AZURE_STORAGE_CONNECTION_STRING is not a valid connection string`)
  }
  const { credential, url } = client
  const own = credential instanceof StorageSharedKeyCredential ? credential.accountName : client.accountName
  if (account !== undefined && account !== own)
    throw refuse(
      `${location}: AZURE_STORAGE_CONNECTION_STRING is for ${own ? `the account ${own}` : 'an unnamed account'}, not for ${account}`,
      'Set the connection string of that account, or remove account= from the URL and unset AZURE_STORAGE_ACCOUNT.',
    )
  // The query is the SAS token, if the string has one.
  return endpoint === null
    ? client
    : new BlobServiceClient(endpoint + new URL(url).search, credential, pipelineOptions())
}

/** The SDK changes the object that it is given. */
function pipelineOptions(): StoragePipelineOptions {
  return { retryOptions: { maxTries: 1 } }
}

function refuse(
  message: string,
  hint = 'Set AZURE_STORAGE_CONNECTION_STRING, or AZURE_STORAGE_ACCOUNT with AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN.',
): Error {
  return storageError('clientConfiguration', { message, hint })
}
