/** A file of original vectors (collections/distance/spilled-rows.ts), read and written through the page cache. */
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, rmSync, writeSync } from 'node:fs'
import { storageError } from '../../base/errors/errors.ts'

/** The first element of `diskAvailable` is the bytes left in the disk budget. Each write is charged to it. */
export function createVectorFile(
  path: string,
  diskAvailable: BigInt64Array,
): {
  write(bytes: Uint8Array, position: number): void
  read(into: Uint8Array, position: number): void
  truncate(length: number): void
  remove(): void
} {
  const descriptor = openSync(path, 'w+')
  return {
    write: (bytes, position) => {
      const available = Atomics.load(diskAvailable, 0)
      if (available < bytes.length)
        throw storageError('diskFull', {
          message: `a vector file needs ${bytes.length} more bytes of disk space, and ${available} are available`,
        })
      for (let done = 0; done < bytes.length; )
        done += writeSync(descriptor, bytes, done, bytes.length - done, position + done)
      Atomics.sub(diskAvailable, 0, BigInt(bytes.length))
    },
    read: (into, position) => {
      for (let done = 0; done < into.length; ) {
        const count = readSync(descriptor, into, done, into.length - done, position + done)
        if (count === 0)
          throw storageError('truncatedData', { message: `${path} ends at ${position + done}` })
        done += count
      }
    },
    truncate: (length) => {
      const { size } = fstatSync(descriptor)
      ftruncateSync(descriptor, length)
      Atomics.add(diskAvailable, 0, BigInt(size - length))
    },
    remove: () => {
      closeSync(descriptor)
      rmSync(path, { force: true })
    },
  }
}
