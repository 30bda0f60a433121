/** Presents the index files of a simulated host as a disk, for the code that copies them. Every call takes time, and may fail. */
import { Buffer } from 'node:buffer'
import { type Clock, sleep } from '../../src/env/clock.ts'
import { DiskFault, type DiskOperation } from '../../src/env/disk.ts'
import { INDEX_DIRECTORY, type IndexDisk } from '../../src/server/tables/index-copies/index-directory.ts'
import type { SimRandom } from '../world/random.ts'

const CALL_MS_MAX = 3

export type IndexBytes = {
  keys(): Iterable<string>
  get(name: string): Buffer | undefined
  set(name: string, bytes: Buffer): unknown
  delete(name: string): unknown
}

/** `faultShare` is the probability that a read or write fails, and also that a write flips a bit. */
export function createIndexDisk(
  files: IndexBytes,
  clock: Clock,
  random: SimRandom,
  faultShare: () => number,
): IndexDisk {
  const pause = (): Promise<void> => sleep(clock, random.next() * CALL_MS_MAX)
  const nameOf = (path: string): string => path.slice(INDEX_DIRECTORY.length + 1)
  const bytesOf = (operation: DiskOperation, path: string): Buffer => {
    const bytes = files.get(nameOf(path))
    if (bytes === undefined) throw new DiskFault(operation, path, 'ENOENT')
    return bytes
  }
  const transfer = async (operation: DiskOperation, path: string): Promise<void> => {
    await pause()
    if (random.chance(faultShare())) throw new DiskFault(operation, path, 'EIO')
  }
  return {
    makeDirectory: pause,
    list: async () => [...files.keys()].sort(),
    remove: async (path) => {
      await pause()
      files.delete(nameOf(path))
    },
    rename: async (from, to) => {
      await pause()
      files.set(nameOf(to), bytesOf('rename', from))
      files.delete(nameOf(from))
    },
    open: async (path, mode) => {
      await pause()
      if (mode === 'create' && files.get(nameOf(path)) !== undefined)
        throw new DiskFault('open', path, 'EEXIST')
      if (mode === 'create') files.set(nameOf(path), Buffer.alloc(0))
      let bytes = bytesOf('open', path)
      return {
        size: async () => bytes.length,
        close: async () => {},
        read: async (offset, length) => {
          await transfer('read', path)
          return bytes.subarray(offset, offset + length)
        },
        write: async (chunks, offset) => {
          await transfer('write', path)
          bytes = Buffer.concat([bytes.subarray(0, offset), ...chunks])
          const at = random.below(bytes.length)
          if (random.chance(faultShare())) bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
          files.set(nameOf(path), bytes)
        },
      }
    },
  }
}
