/**
 * The interface that a service's driver implements, from which `guarded-store.ts` builds an `ObjectStore`.
 * Every call is a single attempt: it does not retry, rethrows SDK errors unchanged, and ends when its signal
 * is aborted if the SDK allows. Keys are full names in the bucket.
 */
import type { Buffer } from 'node:buffer'
import type { ByteRange, ObjectInfo, PutCondition } from '../../env/object-store.ts'
import type { OnBytes } from './endpoint-guard.ts'

/**
 * The metadata key under which every write stores its unique write ID, so that a write whose response was lost can
 * be distinguished from another writer's. It is one lower-case word, which every service accepts.
 */
export const WRITE_ID_KEY = 'holdfastwrite'

export type PutOptions = { readonly condition: PutCondition | null; readonly writeId: string }

export type StoredObject = { readonly info: ObjectInfo; readonly writeId: string | null }

export type PageRequest = {
  readonly prefix: string
  /** Only later keys are wanted. Empty for all. */
  readonly after: string
  /** The number of keys that are still wanted. */
  readonly limit: number
  /** The `next` of the previous page. */
  readonly token: string | undefined
}

/**
 * A page may have more or fewer keys than were wanted, and keys up to `after`. It may be empty and not be the last: a versioned
 * bucket ends a page when it has passed many deleted objects.
 */
export type Page = { readonly objects: readonly ObjectInfo[]; readonly next: string | undefined }

export interface ObjectDriver {
  /** The most keys per `delete` call. */
  readonly deleteMax: number
  put(key: string, bytes: Buffer, options: PutOptions, signal: AbortSignal): Promise<ObjectInfo>
  /** Without a range, reads the whole object. An oversized object is rejected before it is read (`refuseWhole`). */
  get(key: string, range: ByteRange | null, signal: AbortSignal, onBytes: OnBytes): Promise<Buffer>
  head(key: string, signal: AbortSignal): Promise<StoredObject>
  /** Sends one request. */
  listPage(request: PageRequest, signal: AbortSignal): Promise<Page>
  /** Missing keys are ignored. */
  delete(keys: readonly string[], signal: AbortSignal): Promise<void>
  close(): void
}

/** For services whose object version is an ETag, which some of them quote. */
export function describeTagged(
  name: string,
  sizeBytes: number | undefined,
  tag: string | undefined,
  modified: Date | undefined,
): ObjectInfo {
  return {
    name,
    sizeBytes: sizeBytes ?? 0,
    version: (tag ?? '').replaceAll('"', ''),
    modifiedMs: modified?.getTime() ?? 0,
  }
}
