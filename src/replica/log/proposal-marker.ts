/**
 * Proposal marks record which commands of a log entry were forwarded by another node's gateway, so that the
 * gateway recognises its own commands when it applies the entry
 * (docs/internals/design/writes-through-followers.md, docs/internals/formats/entry-payload.md).
 */
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { makeReplicaId, type ReplicaId } from '../../base/ids.ts'

/**
 * Commands `ordinal` to `ordinal + count - 1` of an entry have the stream positions `first`, `first + 1`, and
 * so on.
 */
export type ProposalMarker = {
  readonly gateway: ReplicaId
  /** The incarnation of the gateway's process. */
  readonly incarnation: number
  readonly stream: number
  readonly first: number
  readonly ordinal: number
  readonly count: number
}

export const NO_MARKERS: readonly ProposalMarker[] = []

/** `marks` must be disjoint and sorted by ordinal. */
export function writeMarkers(writer: ByteWriter, marks: readonly ProposalMarker[]): void {
  writer.varint(marks.length)
  let end = 0
  for (const { gateway, incarnation, stream, first, ordinal, count } of marks) {
    writer.varint(ordinal - end)
    writer.varint(count)
    writer.varint(gateway)
    writer.varint(incarnation)
    writer.varint(stream)
    writer.varint(first)
    end = ordinal + count
  }
}

/** `commands` is the number of commands in the entry. */
export function readMarkers(reader: ByteReader, commands: number): readonly ProposalMarker[] {
  const runs = reader.varint()
  if (runs === 0 || runs > commands) throw new MalformedBytes(`${runs} marks for ${commands} commands`)
  const marks: ProposalMarker[] = []
  let end = 0
  while (marks.length < runs) {
    const ordinal = end + reader.varint()
    const count = reader.varint()
    const gateway = reader.varint()
    if (gateway === 0) throw new MalformedBytes('a mark of replica 0')
    const incarnation = reader.varint()
    const stream = reader.varint()
    const first = reader.varint()
    end = ordinal + count
    if (count === 0 || first === 0 || end > commands) {
      throw new MalformedBytes(`a mark of ${count} commands from ${ordinal} on, of ${commands}`)
    }
    marks.push({ gateway: makeReplicaId(gateway), incarnation, stream, first, ordinal, count })
  }
  return marks
}
