/**
 * Encodes and decodes the payloads of command entries (docs/internals/formats/entry-payload.md).
 *
 * A payload that does not decode throws `MalformedBytes`: the replica must stop applying, since
 * skipping an entry that other replicas understand would make it diverge.
 */

import assert from 'node:assert/strict'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { type HasClockOffset, toWallMs } from '../../base/clock-offset.ts'
import { type Entry, EntryKind } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import { NO_MARKERS, type ProposalMarker, readMarkers, writeMarkers } from './proposal-marker.ts'

const KIND_COMMANDS = 1
const KIND_CHECK = 2
const KIND_VERSION = 3
/** The payload kind for a batch in which some commands were forwarded by gateways on other nodes. */
const KIND_MARKED = 4
/** As `KIND_COMMANDS` and `KIND_MARKED`, with a memory limit. */
const KIND_LIMITED = 5
const KIND_MARKED_LIMITED = 6
/** A flag in the kind byte: the clock offset follows the timestamp. */
const HAS_CLOCK_OFFSET = 0x80
const HEADER_BYTES_MAX = 40
const COMMAND_BYTES_GUESS = 64

export type EntryPayload<Command> = PayloadBody<Command> & HasClockOffset

type PayloadBody<Command> =
  | {
      readonly kind: 'commands'
      readonly timeMs: number
      readonly seed: number
      readonly memoryBytesMax?: number | undefined
      readonly commands: readonly Command[]
      /** Identifies the commands that gateways on other nodes forwarded and whose replies they are waiting for. */
      readonly marks: readonly ProposalMarker[]
    }
  | { readonly kind: 'check'; readonly timeMs: number }
  | { readonly kind: 'version'; readonly timeMs: number; readonly machineVersion: number }

/** `bytesAbout`: the estimated size of all commands. The log retains the buffer, so avoid overestimating. */
export function encodePayload<Command>(
  machine: Pick<Machine<Command, unknown>, 'encode'>,
  payload: EntryPayload<Command>,
  bytesAbout = payload.kind === 'commands' ? payload.commands.length * COMMAND_BYTES_GUESS : 0,
): Uint8Array {
  const writer = new ByteWriter(HEADER_BYTES_MAX + bytesAbout)
  switch (payload.kind) {
    case 'commands':
      assert(payload.commands.length > 0)
      if (payload.memoryBytesMax === undefined)
        writeHeader(writer, payload.marks.length === 0 ? KIND_COMMANDS : KIND_MARKED, payload)
      else writeHeader(writer, payload.marks.length === 0 ? KIND_LIMITED : KIND_MARKED_LIMITED, payload)
      writer.u32(payload.seed)
      if (payload.memoryBytesMax !== undefined) writer.varint(payload.memoryBytesMax)
      writer.varint(payload.commands.length)
      if (payload.marks.length > 0) writeMarkers(writer, payload.marks)
      for (const command of payload.commands) machine.encode(command, writer)
      break
    case 'check':
      writeHeader(writer, KIND_CHECK, payload)
      break
    case 'version':
      writeHeader(writer, KIND_VERSION, payload)
      writer.varint(payload.machineVersion)
      break
  }
  return writer.takeBytes()
}

function writeHeader(
  writer: ByteWriter,
  kind: number,
  { timeMs, clockOffsetMs = 0 }: EntryPayload<unknown>,
): void {
  writer.u8(clockOffsetMs === 0 ? kind : kind | HAS_CLOCK_OFFSET)
  writer.u64(timeMs)
  if (clockOffsetMs !== 0) writer.u64(clockOffsetMs)
}

type Header = { readonly kind: number; readonly timeMs: number; readonly clockOffsetMs: number }

function readHeader(reader: ByteReader): Header {
  const first = reader.u8()
  const timeMs = reader.u64()
  return {
    kind: first & ~HAS_CLOCK_OFFSET,
    timeMs,
    clockOffsetMs: first & HAS_CLOCK_OFFSET ? reader.u64() : 0,
  }
}

function kindOf(bytes: Uint8Array): number {
  return (bytes[0] ?? 0) & ~HAS_CLOCK_OFFSET
}

export function decodePayload<Command>(
  machine: Pick<Machine<Command, unknown>, 'decode'>,
  bytes: Uint8Array,
): EntryPayload<Command> {
  const reader = new ByteReader(bytes)
  const { kind, timeMs, clockOffsetMs } = readHeader(reader)
  const payload = decodeBody(machine, kind, timeMs, reader)
  reader.expectEnd()
  return clockOffsetMs === 0 ? payload : { ...payload, clockOffsetMs }
}

function decodeBody<Command>(
  machine: Pick<Machine<Command, unknown>, 'decode'>,
  kind: number,
  timeMs: number,
  reader: ByteReader,
): EntryPayload<Command> {
  if (kind === KIND_CHECK) return { kind: 'check', timeMs }
  if (kind === KIND_VERSION) return { kind: 'version', timeMs, machineVersion: reader.varint() }
  if (kind < KIND_COMMANDS || kind > KIND_MARKED_LIMITED)
    throw new MalformedBytes(`unknown payload kind ${kind}`)
  const seed = reader.u32()
  const memoryBytesMax = kind >= KIND_LIMITED ? reader.varint() : undefined
  const count = reader.varint()
  // A command takes at least one byte, so a larger count is corrupt. Reject it before allocating.
  if (count === 0 || count > reader.remaining)
    throw new MalformedBytes(`${count} commands in ${reader.remaining} bytes`)
  const marks = kind === KIND_MARKED || kind === KIND_MARKED_LIMITED ? readMarkers(reader, count) : NO_MARKERS
  const commands: Command[] = []
  for (let ordinal = 0; ordinal < count; ordinal++) commands.push(machine.decode(reader))
  return { kind: 'commands', timeMs, seed, memoryBytesMax, commands, marks }
}

export function payloadLogicalMs(bytes: Uint8Array): number {
  return readHeader(new ByteReader(bytes)).timeMs
}

/** The proposer's wall time, in milliseconds since the Unix epoch. */
export function payloadTimeMs(bytes: Uint8Array): number {
  const header = readHeader(new ByteReader(bytes))
  return toWallMs(header.timeMs, header)
}

/** Null for the entries that Raft itself appends, which have no timestamp. */
export function entryTimeMs({ kind, payload }: Entry): number | null {
  return kind === EntryKind.command ? payloadTimeMs(payload) : null
}

/** Whether the payload is a state check. Does not decode it. */
export function isCheckPayload(bytes: Uint8Array): boolean {
  return kindOf(bytes) === KIND_CHECK
}

/** The state machine version that the payload raises its group to, or null if it is not a version entry. */
export function payloadVersion(bytes: Uint8Array): number | null {
  if (kindOf(bytes) !== KIND_VERSION) return null
  const reader = new ByteReader(bytes)
  readHeader(reader)
  return reader.varint()
}

/** The state machine version of a group at `version` after it has applied `entries`. */
export function lastVersion(version: number, entries: readonly Entry[]): number {
  return entries.reduce(
    (most, { kind, payload }) => Math.max(most, (kind === EntryKind.command && payloadVersion(payload)) || 0),
    version,
  )
}

/** The seed of command `ordinal`. One multiply-mix round decorrelates consecutive seeds. */
export function commandSeed(entrySeed: number, ordinal: number): number {
  let mixed = (entrySeed + Math.imul(ordinal + 1, 0x9e37_79b1)) >>> 0
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x85eb_ca6b)
  return (mixed ^ (mixed >>> 13)) >>> 0
}
