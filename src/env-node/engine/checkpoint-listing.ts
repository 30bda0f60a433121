/** The list of a checkpoint's files, in the order in which they are sent (docs/internals/formats/file-copy.md). */
import type { ByteString } from '../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { corruption, type TableSum } from './engine-files.ts'
import type { SavedSizes } from './largest-values.ts'

export const CHECKPOINT_FORMAT = `rocksdb-${FORMAT_VERSIONS.engineCheckpoint}`

export type ListedFile = TableSum & { readonly name: string }
export type ListedTable = ListedFile & { readonly level: number }

export type Listing = {
  readonly manifest: ListedFile
  /** Newest data first, so that the first tables alone give the current value of each record that they hold. */
  readonly tables: readonly ListedTable[]
  readonly largest: SavedSizes
}

export function filesOf({ manifest, tables }: Listing): readonly ListedFile[] {
  return [manifest, ...tables]
}

export function totalBytesOf(files: readonly ListedFile[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0)
}

export function encodeListing(listing: Listing): ByteString {
  return JSON.stringify(listing)
}

/** The listing comes from a peer, and its names become paths. Throws a corruption fault unless it is valid. */
export function decodeListing(engine: string, encoded: ByteString): Listing {
  let listing: Listing
  try {
    listing = JSON.parse(encoded) as Listing
    const { manifest, tables, largest } = listing
    const isValid =
      isFile(manifest, /^MANIFEST-\d{6,}$/) &&
      tables.every((table) => isFile(table, /^\d{6,}\.sst$/) && isCount(table.level)) &&
      new Set(tables.map(({ name }) => name)).size === tables.length &&
      largest.sizes.every(([checksum, bytes]) => isCount(checksum) && isCount(bytes))
    if (!isValid) throw new Error('a name or a size is invalid')
  } catch (error) {
    throw corruption(engine, `the listing of its files is malformed: ${(error as Error).message}`)
  }
  return listing
}

function isFile({ name, bytes, crc }: ListedFile, names: RegExp): boolean {
  return typeof name === 'string' && names.test(name) && isCount(bytes) && bytes > 0 && isCount(crc)
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}
