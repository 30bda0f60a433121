/** Corrupts a file of a node as a disk might: a flipped bit, two swapped blocks, or a truncation. */
import assert from 'node:assert/strict'
import {
  closeSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readdirSync,
  readSync,
  statSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'

export const FILE_KINDS = [
  'identity',
  'WAL, written',
  'WAL, unused',
  'table',
  'engine WAL',
  'MANIFEST',
  'CURRENT',
  'WITNESS',
  'other',
] as const
export type FileKind = (typeof FILE_KINDS)[number]

/** The relative probability of each kind of file. */
const WEIGHTS: Readonly<Record<FileKind, number>> = {
  identity: 1,
  'WAL, written': 5,
  'WAL, unused': 2,
  table: 5,
  'engine WAL': 2,
  MANIFEST: 1,
  CURRENT: 1,
  WITNESS: 1,
  other: 1,
}
const BLOCK_BYTES = 4096
/**
 * The minimum age of a table file to corrupt. A newer one may have no checksum yet, so only a read would detect its
 * corruption (docs/internals/design/scrubbing.md).
 */
const CHECKSUM_DELAY_MS = 3_000
const WINDOW_BYTES = 1024 * 1024

export type Corruption = {
  readonly kind: FileKind
  readonly what: 'flip' | 'swap' | 'truncate'
  /** Relative to the data directory. */
  readonly path: string
  readonly offset: number
  /** Restores the original bytes, as an operator would. */
  readonly undo: () => void
}

/** Returns null if there is no file of the chosen kind, or if the corruption would change nothing. */
export function corruptRandomFile(directory: string, random: () => number): Corruption | null {
  const kind = drawKind(random)
  const files = filesOf(directory, kind)
  const path = files[Math.floor(random() * files.length)]
  if (path === undefined) return null
  const file = openSync(join(directory, path), 'r+')
  try {
    return corruptFile(file, kind, path, join(directory, path), random)
  } finally {
    closeSync(file)
  }
}

function drawKind(random: () => number): FileKind {
  let at = random() * FILE_KINDS.reduce((sum, kind) => sum + WEIGHTS[kind], 0)
  return FILE_KINDS.find((kind) => (at -= WEIGHTS[kind]) < 0) ?? 'other'
}

function filesOf(directory: string, kind: FileKind): readonly string[] {
  if (kind === 'identity') return ['identity']
  if (kind === 'WAL, written' || kind === 'WAL, unused') {
    return readdirSync(join(directory, 'log'))
      .filter((name) => name.endsWith('.segment'))
      .map((name) => `log/${name}`)
  }
  const engines = readdirSync(join(directory, 'engines')).filter((name) => name.startsWith('group-'))
  return engines
    .flatMap((engine) =>
      readdirSync(join(directory, 'engines', engine)).map((name) => `engines/${engine}/${name}`),
    )
    .filter((path) => kindOf(path) === kind)
    .filter(
      (path) => kind !== 'table' || Date.now() - statSync(join(directory, path)).mtimeMs > CHECKSUM_DELAY_MS,
    )
}

function kindOf(path: string): FileKind {
  if (path.endsWith('.sst')) return 'table'
  if (path.endsWith('.log')) return 'engine WAL'
  const name = path.slice(path.lastIndexOf('/') + 1)
  if (name.startsWith('MANIFEST-')) return 'MANIFEST'
  return name === 'CURRENT' || name === 'WITNESS' ? name : 'other'
}

function corruptFile(
  file: number,
  kind: FileKind,
  path: string,
  absolutePath: string,
  random: () => number,
): Corruption | null {
  const { size } = fstatSync(file)
  const [from, to] = kind.startsWith('WAL') ? boundsOf(file, size, kind) : [0, size]
  if (to <= from) return null
  const offset = from + Math.floor(random() * (to - from))
  const roll = random()
  const position = { kind, path, offset }
  if (roll < 0.15 && kind !== 'WAL, unused')
    return truncate(
      file,
      absolutePath,
      { ...position, offset: Math.max(from, to - 1 - Math.floor(random() * BLOCK_BYTES)) },
      size,
    )
  if (roll < 0.3 && to - from > 2 * BLOCK_BYTES) {
    const other = from + Math.floor(random() * (to - from))
    return swap(file, absolutePath, position, other)
  }
  const [byte = 0] = readAt(file, offset, 1)
  writeSync(file, Uint8Array.of(byte ^ (1 << Math.floor(random() * 8))), 0, 1, offset)
  return { ...position, what: 'flip', undo: () => restore(absolutePath, [[offset, Buffer.of(byte)]]) }
}

type FilePosition = Pick<Corruption, 'kind' | 'path' | 'offset'>

function truncate(file: number, absolutePath: string, where: FilePosition, size: number): Corruption | null {
  const end = readAt(file, where.offset, size - where.offset)
  if (end.every((byte) => byte === 0)) return null
  ftruncateSync(file, where.offset)
  return { ...where, what: 'truncate', undo: () => restore(absolutePath, [[where.offset, end]]) }
}

function swap(file: number, absolutePath: string, where: FilePosition, second: number): Corruption | null {
  const [one, other] = [where.offset, second].map((at) => Math.floor(at / BLOCK_BYTES) * BLOCK_BYTES) as [
    number,
    number,
  ]
  const [left, right] = [readAt(file, one, BLOCK_BYTES), readAt(file, other, BLOCK_BYTES)]
  if (left.length !== right.length || left.equals(right)) return null
  writeSync(file, right, 0, right.length, one)
  writeSync(file, left, 0, left.length, other)
  const undo = () =>
    restore(absolutePath, [
      [one, left],
      [other, right],
    ])
  return { ...where, offset: one, what: 'swap', undo }
}

function restore(absolutePath: string, parts: readonly (readonly [number, Buffer])[]): void {
  const file = openSync(absolutePath, 'r+')
  for (const [offset, bytes] of parts) writeSync(file, bytes, 0, bytes.length, offset)
  closeSync(file)
}

/** The byte range of a segment's written part, or of the preallocated space after it. */
function boundsOf(file: number, size: number, kind: FileKind): readonly [number, number] {
  let used = 0
  for (let at = 0; at < size; at += WINDOW_BYTES) {
    const last = readAt(file, at, WINDOW_BYTES).findLastIndex((byte) => byte !== 0)
    if (last === -1) break
    used = at + last + 1
  }
  // Skip the sectors that are written next, because corruption there would be overwritten.
  return kind === 'WAL, written' ? [0, used] : [Math.min(size, used + WINDOW_BYTES), size]
}

function readAt(file: number, offset: number, length: number): Buffer {
  const bytes = Buffer.alloc(length)
  const count = readSync(file, bytes, 0, length, offset)
  assert(count >= 0)
  return bytes.subarray(0, count)
}
