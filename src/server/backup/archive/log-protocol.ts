/** The archiver's requests to other nodes (request kind `archive`, docs/internals/formats/archive.md#peer-requests). */
import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import { readGroupId } from '../../../base/read-group-id.ts'
import { type GroupLog, readGroupLog, writeGroupLog } from '../format/archive-body.ts'

const FETCH = 0
const RELEASE = 1
const DIRECTORY = 2
const OUTCOMES = ['entries', 'unavailable', 'compacted', 'diverged'] as const

/** Identifies an entry. Two copies of a data directory can reach the same index and term with different payloads. */
export type EntryIdentity = {
  readonly index: number
  readonly term: number
  readonly checksum: number | null
}

export type FetchRequest = {
  readonly kind: 'fetch'
  readonly group: GroupId
  /** The last archived entry. Null asks for no entries, only for the end of the log. */
  readonly after: EntryIdentity | null
  readonly bytesMax: number
}

export type ArchiveRequest =
  | FetchRequest
  /** Requires cluster version 5. */
  | { readonly kind: 'directory' }
  | { readonly kind: 'release'; readonly archived: ReadonlyMap<number, number> }

export type FetchedLog = {
  readonly kind: 'entries'
  readonly log: GroupLog
  readonly last: EntryIdentity
  /** Whether the response includes every entry that was committed before the request. */
  readonly isComplete: boolean
  /** The group's scope after `last`, if `isComplete`. */
  readonly scope: ByteString
}

export type FetchOutcome = FetchedLog | { readonly kind: 'unavailable' | 'compacted' | 'diverged' }

export function writeRequest(writer: ByteWriter, request: ArchiveRequest): void {
  writer.u8({ fetch: FETCH, release: RELEASE, directory: DIRECTORY }[request.kind])
  if (request.kind === 'directory') return
  if (request.kind === 'fetch') {
    writer.varint(request.group)
    writer.varint(request.bytesMax)
    writer.u8(request.after === null ? 0 : 1)
    if (request.after !== null) writeEntryIdentity(writer, request.after)
    return
  }
  writer.varint(request.archived.size)
  for (const [group, index] of request.archived) {
    writer.varint(group)
    writer.varint(index)
  }
}

export function readRequest(reader: ByteReader): ArchiveRequest {
  const kind = reader.u8()
  if (kind === FETCH) {
    const [group, bytesMax] = [readGroupId(reader), reader.varint()]
    return { kind: 'fetch', group, bytesMax, after: reader.u8() === 0 ? null : readEntryIdentity(reader) }
  }
  if (kind === DIRECTORY) return { kind: 'directory' }
  if (kind !== RELEASE) throw new MalformedBytes(`unknown archive request ${kind}`)
  const archived = new Map<number, number>()
  for (let left = reader.varint(); left > 0; left--) archived.set(readGroupId(reader), reader.varint())
  return { kind: 'release', archived }
}

export function writeOutcome(writer: ByteWriter, outcome: FetchOutcome): void {
  writer.u8(OUTCOMES.indexOf(outcome.kind))
  if (outcome.kind !== 'entries') return
  writeEntryIdentity(writer, outcome.last)
  writer.u8(outcome.isComplete ? 1 : 0)
  writer.byteString(outcome.scope)
  writeGroupLog(writer, outcome.log)
}

export function readOutcome(reader: ByteReader): FetchOutcome {
  const kind = OUTCOMES[reader.u8()]
  if (kind === undefined) throw new MalformedBytes('unknown outcome of an archive request')
  if (kind !== 'entries') return { kind }
  const [last, isComplete, scope] = [readEntryIdentity(reader), reader.u8() === 1, reader.byteString()]
  return { kind, last, isComplete, scope, log: readGroupLog(reader) }
}

function writeEntryIdentity(writer: ByteWriter, { index, term, checksum }: EntryIdentity): void {
  writer.varint(index)
  writer.varint(term)
  writer.varint(checksum === null ? 0 : checksum + 1)
}

function readEntryIdentity(reader: ByteReader): EntryIdentity {
  const [index, term, checksum] = [reader.varint(), reader.varint(), reader.varint()]
  return { index, term, checksum: checksum === 0 ? null : checksum - 1 }
}
