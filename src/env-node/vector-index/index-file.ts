/**
 * What stands around the graph in the file of an index. The library maps the file from its first byte and aborts the process
 * when a search meets damage, so ours is a footer, and every byte is checked before the library sees the file.
 *
 *   graph        as usearch saves it
 *   quantiser    see scalar-quantizer.ts; absent if the graph has no 8-bit codes, and in version 1
 *   magic        8 bytes   'HFNEARBY'
 *   version      u32       2
 *   metric       u32       0 L2, 1 IP, 2 COSINE, 3 HAMMING
 *   dimension    u32
 *   count        u32       vectors in the graph
 *   graph size   u64       bytes
 *   checksum     32 bytes  SHA-256 of all bytes before it
 *
 * Numbers are little-endian. After the check the file is read through the same pages of the system's cache; what the disk
 * loses later is not noticed before the next opening.
 */
import { Buffer } from 'node:buffer'
import { createHash, type Hash } from 'node:crypto'
import { closeSync, fstatSync, fsyncSync, openSync, readSync, writeSync } from 'node:fs'
import path from 'node:path'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { INDEX_METRICS, type IndexShape } from '../../env/nearest-index.ts'
import { quantizerBytes } from './scalar-quantizer.ts'

const MAGIC = 'HFNEARBY'
const VERSION = FORMAT_VERSIONS.vectorIndex
const VERSION_MIN = 1
const CHECKSUM_AT = 32
const FOOTER_BYTES = 64
const PIECE_BYTES = 1024 * 1024

/** Appends the quantiser and the footer to a saved graph, and syncs the file. Returns its size. */
export function sealIndexFile(
  file: string,
  { metric, dimension, count }: IndexShape,
  quantizer: Uint8Array,
): number {
  const descriptor = openSync(file, 'r+')
  try {
    const graphBytes = fstatSync(descriptor).size
    const footer = Buffer.alloc(FOOTER_BYTES)
    footer.write(MAGIC, 'latin1')
    footer.writeUInt32LE(VERSION, 8)
    footer.writeUInt32LE(INDEX_METRICS.indexOf(metric), 12)
    footer.writeUInt32LE(dimension, 16)
    footer.writeUInt32LE(count, 20)
    footer.writeBigUInt64LE(BigInt(graphBytes), 24)
    const hash = hashFile(descriptor, file, graphBytes)
    hash.update(quantizer).update(footer.subarray(0, CHECKSUM_AT)).digest().copy(footer, CHECKSUM_AT)
    const tail = Buffer.concat([quantizer, footer])
    for (let done = 0; done < tail.length; )
      done += writeSync(descriptor, tail, done, tail.length - done, graphBytes + done)
    fsyncSync(descriptor)
    return graphBytes + tail.length
  } finally {
    closeSync(descriptor)
  }
}

/** Throws unless the file is complete, intact and of this shape. Returns the bytes of its quantiser. */
export function checkIndexFile(file: string, shape: IndexShape): Uint8Array {
  const descriptor = openSync(file, 'r')
  try {
    const bodyBytes = fstatSync(descriptor).size - FOOTER_BYTES
    if (bodyBytes < 0) throw damaged('truncatedData', file, 'shorter than any index')
    const footer = Buffer.alloc(FOOTER_BYTES)
    readWhole(descriptor, file, footer, bodyBytes)
    if (footer.toString('latin1', 0, 8) !== MAGIC)
      throw damaged('invalidHeader', file, 'invalid trailer: truncated or not an index')
    const hash = hashFile(descriptor, file, bodyBytes)
    const sum = hash.update(footer.subarray(0, CHECKSUM_AT)).digest()
    if (!sum.equals(footer.subarray(CHECKSUM_AT)))
      throw damaged('checksumMismatch', file, 'checksum mismatch')
    checkFooter(file, footer, shape)
    const graphBytes = Number(footer.readBigUInt64LE(24))
    if (graphBytes !== bodyBytes && graphBytes !== bodyBytes - quantizerBytes(shape.dimension))
      throw damaged('invalidHeader', file, `a graph of ${graphBytes} bytes in a body of ${bodyBytes}`)
    const quantizer = Buffer.alloc(bodyBytes - graphBytes)
    readWhole(descriptor, file, quantizer, graphBytes)
    return quantizer
  } finally {
    closeSync(descriptor)
  }
}

/** The checksum is valid, so any difference was written that way. */
function checkFooter(file: string, footer: Buffer, shape: IndexShape): void {
  const version = footer.readUInt32LE(8)
  if (version < VERSION_MIN || version > VERSION)
    throw damaged('invalidHeader', file, `unsupported version ${version}`)
  const found = [INDEX_METRICS[footer.readUInt32LE(12)], footer.readUInt32LE(16), footer.readUInt32LE(20)]
  const expected = [shape.metric, shape.dimension, shape.count]
  if (found.join() !== expected.join())
    throw damaged('invalidHeader', file, `an index of ${found.join(', ')}, not of ${expected.join(', ')}`)
}

function damaged(
  name: 'truncatedData' | 'invalidHeader' | 'checksumMismatch',
  file: string,
  what: string,
): StorageError {
  return storageError(name, {
    message: `index of vectors ${path.basename(file)}: ${what}`,
    context: { path: file },
    hint: 'The index is rebuilt; searches scan the vectors until then. Replace the disk if this recurs.',
  })
}

function hashFile(descriptor: number, file: string, sizeBytes: number): Hash {
  const hash = createHash('sha256')
  const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, sizeBytes))
  for (let at = 0; at < sizeBytes; at += piece.length) {
    const part = piece.subarray(0, Math.min(piece.length, sizeBytes - at))
    readWhole(descriptor, file, part, at)
    hash.update(part)
  }
  return hash
}

function readWhole(descriptor: number, file: string, into: Buffer, position: number): void {
  for (let done = 0; done < into.length; ) {
    const read = readSync(descriptor, into, done, into.length - done, position + done)
    if (read === 0) throw damaged('truncatedData', file, `ends at ${position + done}`)
    done += read
  }
}
