/**
 * One object of the log archive: a header, followed by the chunks of its body (docs/internals/formats/archive.md).
 *
 * The header holds the hashes of the chunks and of the previous header, so a reader detects a corrupt, missing or
 * reordered object without the encryption key.
 */
import { Buffer } from 'node:buffer'
import { sha256Hex } from '../../../base/checksum.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { GROUP_ID_MAX } from '../../../base/ids.ts'
import {
  findInvalidMember,
  integerBetween,
  isBoolean,
  isCount,
  isString,
  listOf,
  matching,
  nullable,
  objectWith,
} from '../../../base/json/json-shape.ts'
import { type Chunk, type ChunkCodec, type ChunkName, packChunk } from '../objects/chunk.ts'
import { frameManifest, unframeManifest } from '../objects/manifest-frame.ts'

const MAGIC = 'HFLA'
/** The magic string and the length of the header. */
export const PREAMBLE_BYTES = 8
const HEADER_BYTES_MAX = 1024 * 1024
/** The chunk size. Hashing and encrypting one chunk blocks the event loop for a few milliseconds. */
const CHUNK_BYTES = 1024 * 1024
/**
 * The maximum number of chunks inside an archive object. Further chunks are stored as separate objects, because one entry
 * can exceed the object size limit.
 */
const INLINE_CHUNKS_MAX = 32
const SEQUENCE_DIGITS = 16
const HEX_64 = /^[0-9a-f]{64}$/

/** The entries of one group in (`after`, `last`]. */
export type ArchivedRange = {
  readonly group: number
  readonly after: number
  readonly last: number
  /** The term and payload checksum of entry `last`, which identify the history. The checksum is null if unknown. */
  readonly term: number
  readonly checksum: number | null
}

/** A gapless sequence of archive objects. It can be replayed only on top of backups taken after its start. */
export type Chain = { readonly sequence: number; readonly startMs: number; readonly reason: string }

export type ArchiveHeader = {
  readonly clusterId: string
  readonly sequence: number
  /** The hash of the previous header; null if there was no readable one. */
  readonly previous: string | null
  readonly chain: Chain
  /**
   * When the archiver began to fetch this object's entries. A restore point contains every write that was acknowledged
   * before this time.
   */
  readonly timeMs: number
  /** No entry up to this object was written later. At least `timeMs`. */
  readonly latestMs: number
  /** Nothing was written between the previous object and this time. */
  readonly idleUntilMs: number
  /** The chain's latest restore point, which may be this object. 0: none yet. */
  readonly restorePoint: number
  /**
   * True if no control group entry in this object affects a data group, so a restore may stop each group at any of its
   * entries.
   */
  readonly isDivisible: boolean
  /** Whether the object ends at a consistent cut. Absent before release 0.8, as are the next two fields. */
  readonly isConsistent?: boolean
  /** A bound on the clock skew between the leaders at that cut; 0 if none was detected. */
  readonly skewMs?: number
  /** The size of the cluster. On a single node, an election does not change the clock. */
  readonly nodes?: number
  /**
   * The latest object before which the archiver's clock jumped, which may be this one; 0 if there is none. `timeMs` and
   * `latestMs` restart at that object. Absent before release 0.9.
   */
  readonly clockJump?: number
  readonly hasDestructive: boolean
  /** The latest earlier object with a destructive command. 0: none. */
  readonly previousDestructive: number
  readonly keyCheck: string | null
  readonly groups: readonly ArchivedRange[]
  readonly chunks: readonly ChunkName[]
  /** The number of leading chunks that are stored in this object, after the header. */
  readonly inlineChunks: number
}

export type StoredHeader = ArchiveHeader & {
  readonly hash: string
  /** The framed header, for authentication. */
  readonly frame: Buffer
}

export type PackedObject = {
  readonly header: StoredHeader
  readonly bytes: Buffer
  /** The chunks that are stored as separate objects. They must be written before `bytes`. */
  readonly overflow: readonly Chunk[]
}

export const ARCHIVES = 'log/'

export function archivePrefix(clusterId: string): string {
  return `${ARCHIVES}${clusterId}/`
}

export function archiveObject(clusterId: string, sequence: number): string {
  return archivePrefix(clusterId) + padded(sequence)
}

export function overflowPrefix(clusterId: string): string {
  return `log-overflow/${clusterId}/`
}

export function overflowObject(clusterId: string, sequence: number, hash: string): string {
  return `${overflowPrefix(clusterId)}${padded(sequence)}-${hash}`
}

/** The sequence number in the name of an archive or overflow object; NaN for any other object. */
export function sequenceOf(name: string): number {
  return Number(/\/(\d{16})(-[0-9a-f]{64})?$/.exec(name)?.[1])
}

function padded(sequence: number): string {
  return String(sequence).padStart(SEQUENCE_DIGITS, '0')
}

export async function packObject(
  codec: ChunkCodec,
  fields: Omit<ArchiveHeader, 'keyCheck' | 'chunks' | 'inlineChunks'>,
  body: Uint8Array,
): Promise<PackedObject> {
  const packed: Chunk[] = []
  for (let at = 0; at < body.length; at += CHUNK_BYTES)
    packed.push(await packChunk(codec, body.subarray(at, at + CHUNK_BYTES)))
  const inline = packed.slice(0, INLINE_CHUNKS_MAX)
  const header: ArchiveHeader = {
    ...fields,
    keyCheck: codec.key?.check ?? null,
    chunks: packed.map(({ bytes: _bytes, ...name }) => name),
    inlineChunks: inline.length,
  }
  const frame = frameManifest(JSON.stringify({ format: FORMAT_VERSIONS.logArchive, ...header }), codec.key)
  const preamble = Buffer.alloc(PREAMBLE_BYTES)
  preamble.latin1Write(MAGIC, 0)
  preamble.writeUInt32LE(frame.length, MAGIC.length)
  return {
    header: { ...header, hash: sha256Hex(frame), frame },
    bytes: Buffer.concat([preamble, frame, ...inline.map(({ bytes }) => bytes)]),
    overflow: packed.slice(inline.length),
  }
}

type Corrupt = (detail: string) => Error

/** The offset at which the header ends, given the beginning of an object. */
export function headerEnd(bytes: Buffer, corrupt: Corrupt): number {
  if (bytes.length < PREAMBLE_BYTES || bytes.latin1Slice(0, MAGIC.length) !== MAGIC)
    throw corrupt('it is not an archive object')
  const length = bytes.readUInt32LE(MAGIC.length)
  if (length > HEADER_BYTES_MAX) throw corrupt(`its header claims ${length} bytes`)
  return PREAMBLE_BYTES + length
}

/** `bytes` must include the whole header of the object called `name`. */
export function decodeHeader(bytes: Buffer, name: string, corrupt: Corrupt): StoredHeader {
  // Copy the bytes, so that a header does not keep the whole object in memory.
  const frame = Buffer.from(bytes.subarray(PREAMBLE_BYTES, headerEnd(bytes, corrupt)))
  const { format, ...header } = unframeManifest(frame, JSON.parse, corrupt) as ArchiveHeader & {
    readonly format: unknown
  }
  if (format !== FORMAT_VERSIONS.logArchive) {
    throw storageError('newerFormat', {
      message: `archive object ${name} has format ${JSON.stringify(format)}; this version knows ${FORMAT_VERSIONS.logArchive}`,
    })
  }
  const wrong = findWrongField(header)
  if (wrong !== null) throw corrupt(`the checksum is valid, but field ${wrong} is not`)
  const own = archiveObject(header.clusterId, header.sequence)
  if (own !== name) throw corrupt(`it was written as ${own}`)
  return { ...header, hash: sha256Hex(frame), frame }
}

function findWrongField(header: ArchiveHeader): string | null {
  const notLater = integerBetween(0, header.sequence)
  return findInvalidMember(header, {
    clusterId: isString,
    sequence: isCount,
    previous: nullable(matching(HEX_64)),
    chain: objectWith({ sequence: integerBetween(1, header.sequence), startMs: isCount, reason: isString }),
    timeMs: isCount,
    latestMs: isCount,
    idleUntilMs: isCount,
    restorePoint: notLater,
    isDivisible: isBoolean,
    isConsistent: (flag) => flag === undefined || isBoolean(flag),
    skewMs: (skewMs) => skewMs === undefined || isCount(skewMs),
    nodes: (nodes) => nodes === undefined || isCount(nodes),
    clockJump: (jump) => jump === undefined || notLater(jump),
    hasDestructive: isBoolean,
    previousDestructive: integerBetween(0, header.sequence - 1),
    keyCheck: nullable(isString),
    groups: listOf(isRange),
    chunks: listOf(objectWith({ hash: matching(HEX_64), storedBytes: isCount, plainBytes: isCount })),
    inlineChunks: isCount,
  })
}

const isRange = objectWith({
  group: integerBetween(0, GROUP_ID_MAX),
  after: isCount,
  last: isCount,
  term: isCount,
  checksum: nullable(isCount),
})
