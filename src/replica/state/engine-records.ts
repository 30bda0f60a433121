/** Keys and codecs of a group's engine records (docs/internals/formats/engine-records.md). */

import assert from 'node:assert/strict'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../base/bytes.ts'
import { type LogPosition, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { EngineOperation } from '../../env/engine.ts'
import { isMetaKey } from './overlay.ts'

export const APPLIED_KEY: ByteString = 'A'
/** The checkpoint of an incoming snapshot (staging-area.ts). It sorts last, so that the table files of earlier chunks do not overlap it. */
export const STAGED_KEY: ByteString = 'S'
/** The next step for a state that arrived as files (snapshot/files/inherited-state.ts). */
export const INHERITED_KEY: ByteString = 'I'
const HASH_PREFIX = 'H'
const META_SPACE = 'M'
const DATA_SPACE = 'D'
/** The first byte of an applied record: whether the state came from applying entries or from a snapshot. */
const AppliedOrigin = { entries: 1, snapshot: 2 } as const
const EPOCH_MAX = 0xffff_ffff

export type AppliedRecord = {
  readonly position: LogPosition
  /** How many commands of the entry after `position` are also applied. An entry with many writes is flushed in parts. */
  readonly commandsAhead: number
  readonly timeMs: number
  readonly machineVersion: number
  readonly epochs: Epochs
  /** Encoded by the Raft layer. */
  readonly membership: Uint8Array
  /** Opaque data that belongs to the state machine (base/machine.ts). */
  readonly scope: ByteString
}

/** The current epochs, which prefix the engine keys of data and metadata records. Records under other epochs are garbage. */
export type Epochs = { readonly data: number; readonly meta: number }

/** Builds engine keys for one pair of epochs; a new one is made when an epoch changes. */
export type EngineKeys = {
  readonly epochs: Epochs
  of(machineKey: ByteString): ByteString
  /** Extracts the state machine key from an engine key of these epochs. */
  machineKeyOf(engineKey: ByteString): ByteString
}

export function makeEngineKeys(epochs: Epochs): EngineKeys {
  const dataPrefix = DATA_SPACE + epochBytes(epochs.data)
  const metaPrefix = META_SPACE + epochBytes(epochs.meta)
  return {
    epochs,
    of: (machineKey) => (isMetaKey(machineKey) ? metaPrefix : dataPrefix) + machineKey,
    machineKeyOf: (engineKey) => engineKey.slice(dataPrefix.length),
  }
}

/** Every record of an engine. */
export const EVERYTHING: EngineKeyRange = { from: '\x00', to: '\xff' }

export type EngineKeyRange = { readonly from: ByteString; readonly to: ByteString }

/** Data records of epochs in [from, to). */
export function dataEpochs(from: number, to: number): EngineKeyRange {
  return { from: DATA_SPACE + epochBytes(from), to: DATA_SPACE + epochBytes(to) }
}

/** Metadata records of epochs in [from, to). */
export function metaEpochs(from: number, to: number): EngineKeyRange {
  return { from: META_SPACE + epochBytes(from), to: META_SPACE + epochBytes(to) }
}

/** The records of all other epochs, except those of `staged`. */
export function garbageRanges(epochs: Epochs, staged: number | null = null): readonly EngineKeyRange[] {
  const around = (live: number, rangeOf: typeof dataEpochs): readonly EngineKeyRange[] => {
    const kept = staged === null ? [live] : [Math.min(live, staged), Math.max(live, staged)]
    return [-1, ...kept].map((before, at) => rangeOf(before + 1, kept[at] ?? EPOCH_MAX))
  }
  return [...around(epochs.data, dataEpochs), ...around(epochs.meta, metaEpochs)]
}

/**
 * The ranges that become garbage when the state moves to `next` at run time: the current epochs and older ones. Newer
 * epochs are kept, because a later snapshot may be arriving in them.
 */
export function supersededRanges(now: Epochs, next: Epochs): readonly EngineKeyRange[] {
  const ranges = [dataEpochs(0, next.data), metaEpochs(0, next.meta)]
  // A clear may have moved the data to a later epoch than the snapshot's.
  if (now.data > next.data) ranges.push(dataEpochs(now.data, now.data + 1))
  if (now.meta > next.meta) ranges.push(metaEpochs(now.meta, now.meta + 1))
  return ranges
}

export function hashChunkKey(chunk: number): ByteString {
  return HASH_PREFIX + String.fromCharCode(chunk >>> 8, chunk & 0xff)
}

/** `isInstalled`: the state comes from a snapshot whose base record may not be in the WAL yet. */
export function encodeApplied(record: AppliedRecord, isInstalled = false): ByteString {
  const writer = new ByteWriter(64 + record.membership.length)
  writer.u8(isInstalled ? AppliedOrigin.snapshot : AppliedOrigin.entries)
  writer.u64(record.position.index)
  writer.u64(record.position.term)
  writer.u64(record.timeMs)
  writer.varint(record.machineVersion)
  writer.u32(record.epochs.data)
  writer.u32(record.epochs.meta)
  writer.bytes(record.membership)
  writer.byteString(record.scope)
  writer.varint(record.commandsAhead)
  return bufferToBytes(writer.takeBytes())
}

export function decodeApplied(value: ByteString): AppliedRecord {
  const reader = new ByteReader(bytesToBuffer(value))
  const origin = reader.u8()
  if (origin !== AppliedOrigin.entries && origin !== AppliedOrigin.snapshot)
    throw new MalformedBytes(`applied record of unknown origin ${origin}`)
  const index = makeLogIndex(reader.u64())
  const term = makeTerm(reader.u64())
  const timeMs = reader.u64()
  const machineVersion = reader.varint()
  const epochs = { data: reader.u32(), meta: reader.u32() }
  const membership = Uint8Array.from(reader.bytes())
  // Records written by earlier releases end here, so the remaining fields are optional.
  const scope = reader.remaining === 0 ? '' : reader.byteString()
  const commandsAhead = reader.remaining === 0 ? 0 : reader.varint()
  reader.expectEnd()
  const position = { index, term }
  return { position, commandsAhead, timeMs, machineVersion, epochs, membership, scope }
}

export function isInstalled(value: ByteString): boolean {
  return value.charCodeAt(0) === AppliedOrigin.snapshot
}

function epochBytes(epoch: number): ByteString {
  assert(Number.isInteger(epoch) && epoch >= 0 && epoch <= EPOCH_MAX, `not an epoch: ${epoch}`)
  return String.fromCharCode((epoch >>> 24) & 0xff, (epoch >>> 16) & 0xff, (epoch >>> 8) & 0xff, epoch & 0xff)
}

export function putOrDelete(key: ByteString, value: ByteString | null): EngineOperation {
  return value === null ? { kind: 'delete', key } : { kind: 'put', key, value }
}
