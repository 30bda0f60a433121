/**
 * The interface that a service's driver implements, from which `guarded-store.ts` builds an `ObjectStore`.
 * Every call is a single attempt: it does not retry, rethrows SDK errors unchanged, and ends when its signal
 * is aborted if the SDK allows. Keys are full names in the bucket.
 */
import assert from 'node:assert/strict'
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

export interface ObjectDriver {
  /** The most keys per `delete` call. */
  readonly deleteMax: number
  put(key: string, bytes: Buffer, options: PutOptions, signal: AbortSignal): Promise<ObjectInfo>
  /** Without a range, reads the whole object. An oversized object is rejected before it is read (`refuseWhole`). */
  get(key: string, range: ByteRange | null, signal: AbortSignal, onBytes: OnBytes): Promise<Buffer>
  head(key: string, signal: AbortSignal): Promise<StoredObject>
  list(prefix: string, after: string, limit: number, signal: AbortSignal): Promise<readonly ObjectInfo[]>
  /** Missing keys are ignored. */
  delete(keys: readonly string[], signal: AbortSignal): Promise<void>
  beginUpload(key: string, writeId: string, signal: AbortSignal): Promise<PartUpload>
  close(): void
}

/** A multipart upload. The object appears only when all parts are present. */
export interface PartUpload {
  /** Parts are numbered from 1 and may be sent concurrently, in any order. Resending a part replaces it. */
  putPart(number: number, bytes: Buffer, signal: AbortSignal): Promise<void>
  finish(signal: AbortSignal): Promise<ObjectInfo>
  /** The parts remain after `finish`, so `abandon` must be called to remove them. */
  readonly leavesParts: boolean
  /** Removes the parts that were sent. */
  abandon(signal: AbortSignal): Promise<void>
}

/** Sorts the parts by number, and asserts that none is missing, which would leave a hole in the object. */
export function inOrder<Part>(parts: ReadonlyMap<number, Part>): readonly (readonly [number, Part])[] {
  const sorted = [...parts].sort(([left], [right]) => left - right)
  for (const [at, [number]] of sorted.entries()) assert(number === at + 1, `part ${at + 1} is missing`)
  return sorted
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
