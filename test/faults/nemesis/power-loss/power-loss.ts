/**
 * Simulates power loss on a killed node by undoing the unsynced changes in its directory.
 *
 * A disk may lose all of them, or keep a random subset: data by sector (a sector keeps all of its unsynced writes or
 * none), and for each directory a prefix of the changes to its entries. POSIX allows both outcomes, and ext4 produces
 * both.
 *
 * The process must have exited. Afterwards, the remaining data counts as durable and the journal is reset.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import {
  closeSync,
  existsSync,
  fstatSync,
  ftruncateSync,
  linkSync,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { type Change, type NameChange, readUnsynced } from './journal.ts'

export type PowerLoss = {
  /** The absolute path that the shim was given, without symlinks. */
  readonly directory: string
  readonly journal: string
  /** Holds removed files, and must be on the directory's file system. By default it is next to the journal. */
  readonly stash?: string
  /** The probability that an unsynced sector survives; null if none does. */
  readonly keep: { readonly chance: number; readonly random: () => number } | null
}

export type PowerLossReport = {
  readonly records: number
  readonly syncs: number
  readonly changesUndone: number
  readonly bytesUndone: number
  readonly namesUndone: number
}

const SECTOR_BYTES = 512

/** The environment variables that load the shim into a process. */
export function shimEnvironment(
  shim: string,
  powerLoss: Pick<PowerLoss, 'directory' | 'journal' | 'stash'>,
  options: { readonly ignoresFsync: boolean } = { ignoresFsync: false },
): Readonly<Record<string, string>> {
  return {
    LD_PRELOAD: shim,
    HOLDFAST_SHIM_DIRECTORY: powerLoss.directory,
    HOLDFAST_SHIM_JOURNAL: powerLoss.journal,
    ...(powerLoss.stash === undefined ? {} : { HOLDFAST_SHIM_STASH: powerLoss.stash }),
    ...(options.ignoresFsync ? { HOLDFAST_SHIM_NO_SYNC: '1' } : {}),
  }
}

export function simulatePowerLoss(powerLoss: PowerLoss): PowerLossReport {
  const { directory, journal, keep } = powerLoss
  const { changes, names, records, syncs } = readUnsynced(readFileSync(journal))
  assert(records > 0, 'the shim wrote no journal: it is not loaded or not configured')
  const stash = powerLoss.stash ?? `${journal}.stash`
  const bytesUndone = undoChanges(changes, findInodes([directory, stash]), keep)
  const lost = keep === null ? names : chooseLost(names, keep.random)
  for (const change of lost.toReversed()) undoName(change)
  truncateSync(journal, 0)
  rmSync(stash, { recursive: true, force: true })
  return { records, syncs, changesUndone: changes.length, bytesUndone, namesUndone: lost.length }
}

/** Maps inodes to paths, because files may have been renamed since they were written. */
function findInodes(directories: readonly string[]): ReadonlyMap<bigint, string> {
  const found = new Map<bigint, string>()
  for (const directory of directories.filter((each) => existsSync(each))) {
    for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue
      const path = join(entry.parentPath, entry.name)
      found.set(lstatSync(path, { bigint: true }).ino, path)
    }
  }
  return found
}

function undoChanges(
  changes: readonly Change[],
  paths: ReadonlyMap<bigint, string>,
  keep: PowerLoss['keep'],
): number {
  const byInode = Map.groupBy(changes, ({ inode }) => inode)
  let bytes = 0
  for (const [inode, ofFile] of byInode) {
    const path = paths.get(inode)
    // The file was removed and its directory was synced.
    if (path === undefined) continue
    const descriptor = openSync(path, 'r+')
    bytes += undoFile(descriptor, ofFile, keep)
    closeSync(descriptor)
  }
  return bytes
}

function undoFile(descriptor: number, changes: readonly Change[], keep: PowerLoss['keep']): number {
  const sizeNow = fstatSync(descriptor).size
  const kept = new Map<number, boolean>()
  // A truncation survives or is lost as a whole, together with all later changes.
  const isAllOrNothing = changes.some((change) => change.kind === 'resize' && change.size < change.oldSize)
  const isKept = (sector: number): boolean => {
    if (keep === null) return false
    const place = isAllOrNothing ? 0 : sector
    const known = kept.get(place)
    if (known !== undefined) return known
    const drawn = keep.random() < keep.chance
    kept.set(place, drawn)
    return drawn
  }
  if (isAllOrNothing && isKept(0)) return 0
  let bytes = 0
  let size = sizeNow
  let keptEnd = 0
  for (const change of changes.toReversed()) {
    const from = change.kind === 'write' ? change.offset : change.size
    bytes += restore(descriptor, from, change.oldBytes, isKept)
    size = change.oldSize
    const end = change.kind === 'write' ? Math.min(change.offset + change.length, sizeNow) : 0
    const lastSector = Math.ceil(end / SECTOR_BYTES) - 1
    if (end > change.oldSize && isKept(lastSector)) keptEnd = Math.max(keptEnd, end)
    if (end > change.oldSize) bytes += clear(descriptor, Math.max(change.oldSize, from), end, isKept)
  }
  // Truncate the file to the length that its surviving data needs.
  ftruncateSync(descriptor, Math.max(size, keptEnd))
  return bytes
}

function restore(
  descriptor: number,
  offset: number,
  bytes: Buffer,
  isKept: (sector: number) => boolean,
): number {
  let written = 0
  forEachSector(offset, offset + bytes.length, (from, to) => {
    if (isKept(Math.floor(from / SECTOR_BYTES))) return
    written += writeSync(descriptor, bytes, from - offset, to - from, from)
  })
  return written
}

/** Zeroes the lost sectors of an append, which the file may still be long enough to contain. */
function clear(descriptor: number, from: number, to: number, isKept: (sector: number) => boolean): number {
  let cleared = 0
  forEachSector(from, to, (start, end) => {
    if (isKept(Math.floor(start / SECTOR_BYTES))) return
    cleared += writeSync(descriptor, Buffer.alloc(end - start), 0, end - start, start)
  })
  return cleared
}

function forEachSector(from: number, to: number, run: (from: number, to: number) => void): void {
  for (let at = from; at < to;) {
    const end = Math.min(to, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES)
    run(at, end)
    at = end
  }
}

/** For each directory, loses a random suffix of its changes. */
function chooseLost(names: readonly NameChange[], random: () => number): readonly NameChange[] {
  const kept = new Set<NameChange>()
  for (const ofDirectory of Map.groupBy(names, ({ directory }) => directory).values()) {
    const count = Math.floor(random() * (ofDirectory.length + 1))
    for (const change of ofDirectory.slice(0, count)) kept.add(change)
  }
  return names.filter((change) => !kept.has(change))
}

/** The entry may already have been removed with its parent directory. */
function undoName(change: NameChange): void {
  switch (change.kind) {
    case 'create':
    case 'makeDirectory':
      rmSync(change.path, { recursive: true, force: true })
      return
    case 'rename':
      if (!existsSync(change.to)) return
      renameSync(change.to, change.from)
      if (change.kept !== '') linkSync(change.kept, change.to)
      return
    case 'remove':
      if (change.kept !== '' && !existsSync(change.path)) linkSync(change.kept, change.path)
      return
  }
}
