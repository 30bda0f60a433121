/**
 * The real file system, under one data directory.
 *
 * Ordinary I/O runs on the libuv thread pool; files opened with `dedicated` write and sync in the WAL I/O
 * thread (`log-lane.ts`). Nothing is cached, and only a busy path on Windows is retried (`busy-files.ts`).
 * An operating system error reaches the caller as a `DiskFault` with the errno's name. An error without an errno
 * is a bug and passes through unchanged.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { constants } from 'node:fs'
import * as fs from 'node:fs/promises'
import { dirname, isAbsolute, resolve } from 'node:path'
import {
  type Disk,
  DiskFault,
  type DiskFile,
  type DiskOperation,
  type FreeSpace,
  type OpenOptions,
} from '../../env/disk.ts'
import type { DirectoryFence } from '../locks/directory-fence.ts'
import { tryLockFile } from '../locks/file-lock.ts'
import { createLogLane, type LogLane } from '../log-lane.ts'
import { retryWhileBusy } from './busy-files.ts'
import { type PinnedDirectory, pinDirectory } from './file-identity.ts'
import { readFreeSpace } from './free-space.ts'
import { syncFolder } from './sync-folder.ts'

export type NodeDiskOptions = {
  /** Must exist. */
  readonly directory: string
  /** Verified before each access by path, and around each I/O batch on a dedicated file. */
  readonly fence?: DirectoryFence
  /** Notified of every I/O batch on dedicated files, so that the watchdog can tell a stuck disk from an idle one. */
  readonly dedicatedProgress?: DedicatedProgress
}

export interface DedicatedProgress {
  logBegun(): void
  logFinished(): void
}

export interface NodeDisk extends Disk {
  /** Ends the WAL I/O thread, if it was started. Close all files first. */
  close(): Promise<void>
}

export function createNodeDisk(options: NodeDiskOptions): NodeDisk {
  assert(options.directory !== '')
  return new DirectoryDisk(resolve(options.directory), options.dedicatedProgress ?? null, options.fence)
}

const OPEN_FLAGS = {
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  write: constants.O_RDWR,
  read: constants.O_RDONLY,
} as const

const MISSING: ReadonlySet<string> = new Set(['ENOENT', 'ENOTDIR'])

class DirectoryDisk implements NodeDisk {
  readonly #directory: string
  readonly #progress: DedicatedProgress | null
  readonly #fence: DirectoryFence | undefined
  #lane: LogLane | null = null
  /** A process can be suspended between the fence's check and the system call, so accesses go through this path. */
  #pinned: PinnedDirectory | null
  readonly #accesses = new Set<Promise<unknown>>()

  constructor(directory: string, progress: DedicatedProgress | null, fence: DirectoryFence | undefined) {
    this.#directory = directory
    this.#fence = fence
    this.#pinned = fence === undefined ? null : pinDirectory(directory)
    this.#progress = progress
  }

  async open(path: string, mode: 'create' | 'write' | 'read', options: OpenOptions = {}): Promise<DiskFile> {
    const target = this.#resolve('open', path)
    const handle = await this.#attempt('open', path, () => fs.open(target, OPEN_FLAGS[mode], 0o600))
    if (options.dedicated !== true || mode === 'read') return new NodeFile(path, handle, null, null)
    try {
      await attempt('open', path, async () => {
        // The lock only shows a starting node that this WAL is in use (`directory-lock.ts`), so its result does not matter.
        tryLockFile(handle.fd, 'shared')
        // `rm -r DIRECTORY/*` deletes the WAL but not the lock file.
        await this.#fence?.watch(dirname(`${this.#directory}/${path}`))
      })
    } catch (error) {
      await handle.close()
      throw error
    }
    this.#lane ??= createLogLane(this.#fence)
    return new NodeFile(path, handle, this.#lane, this.#progress)
  }

  async rename(from: string, to: string): Promise<void> {
    const source = this.#resolve('rename', from)
    const target = this.#resolve('rename', to)
    await this.#attempt('rename', from, () => fs.rename(source, target))
  }

  async remove(path: string): Promise<void> {
    const target = this.#resolve('remove', path)
    await this.#attempt('remove', path, () => fs.unlink(target))
  }

  async makeDirectory(path: string): Promise<void> {
    const target = this.#resolve('makeDirectory', path)
    const root = this.#root
    await this.#attempt('makeDirectory', path, () => makeDirectories(root, target))
  }

  async removeDirectory(path: string): Promise<void> {
    const target = this.#resolve('removeDirectory', path)
    if (target === this.#root) throw new DiskFault('removeDirectory', path, 'EINVAL')
    await this.#attempt('removeDirectory', path, () => fs.rm(target, { recursive: true, force: true }))
  }

  async list(path: string): Promise<readonly string[]> {
    const target = this.#resolve('list', path)
    try {
      return (await this.#attempt('list', path, () => fs.readdir(target))).sort()
    } catch (error) {
      if (error instanceof DiskFault && error.errno === 'ENOENT') return []
      throw error
    }
  }

  async exists(path: string): Promise<boolean> {
    const target = this.#resolve('exists', path)
    try {
      await this.#attempt('exists', path, () => fs.stat(target))
      return true
    } catch (error) {
      if (error instanceof DiskFault && MISSING.has(error.errno)) return false
      throw error
    }
  }

  async syncDirectory(path: string): Promise<void> {
    const target = this.#resolve('syncDirectory', path)
    await this.#attempt('syncDirectory', path, () => syncFolder(target))
  }

  freeSpace(): Promise<FreeSpace> {
    return this.#attempt('freeSpace', '', () => readFreeSpace(this.#directory))
  }

  async close(): Promise<void> {
    const lane = this.#lane
    this.#lane = null
    const pinned = this.#pinned
    this.#pinned = null
    // The descriptor's number must not be reused while an access still has it in its path.
    void Promise.allSettled(this.#accesses).then(() => pinned?.close())
    await lane?.close()
  }

  get #root(): string {
    return this.#pinned?.path ?? this.#directory
  }

  #attempt<T>(operation: DiskOperation, path: string, act: () => Promise<T>): Promise<T> {
    const access = attempt(operation, path, () =>
      retryWhileBusy(async () => {
        await this.#fence?.verify()
        return act()
      }),
    )
    this.#accesses.add(access)
    return access.finally(() => this.#accesses.delete(access))
  }

  #resolve(operation: DiskOperation, path: string): string {
    if (path === '' || path === '.') return this.#root
    if (isAbsolute(path) || path.includes('\0')) throw new DiskFault(operation, path, 'EINVAL')
    for (const name of path.split('/')) {
      if (name === '' || name === '.' || name === '..') throw new DiskFault(operation, path, 'EINVAL')
    }
    return `${this.#root}/${path}`
  }
}

/** Creates the directories from `root` down to `target`. A recursive `mkdir` retries forever below a deleted, pinned root. */
async function makeDirectories(root: string, target: string): Promise<void> {
  let path = root
  for (const name of target.slice(root.length).split('/').slice(1)) {
    path += `/${name}`
    try {
      await fs.mkdir(path, 0o700)
    } catch (error) {
      const exists = (error as NodeJS.ErrnoException).code === 'EEXIST'
      if (!exists || (path === target && !(await fs.stat(path)).isDirectory())) throw error
    }
  }
}

class NodeFile implements DiskFile {
  readonly path: string
  readonly #handle: fs.FileHandle
  readonly #lane: LogLane | null
  readonly #progress: DedicatedProgress | null
  /** Settles after all batches submitted so far, because the WAL I/O thread runs them in order. */
  #lastIoBatch: Promise<void> = Promise.resolve()
  #isClosed = false

  constructor(path: string, handle: fs.FileHandle, lane: LogLane | null, progress: DedicatedProgress | null) {
    this.path = path
    this.#handle = handle
    this.#lane = lane
    this.#progress = progress
  }

  async write(chunks: readonly Uint8Array[], offset: number): Promise<void> {
    if (this.#lane !== null) return this.#submitToLane(this.#lane, chunks, offset, false)
    assert(Number.isSafeInteger(offset) && offset >= 0)
    await attempt('write', this.path, () => writeFully(this.#handle, chunks, offset))
  }

  async datasync(): Promise<void> {
    if (this.#lane !== null) return this.#submitToLane(this.#lane, [], 0, true)
    await attempt('datasync', this.path, () => this.#handle.datasync())
  }

  async writeAndSync(chunks: readonly Uint8Array[], offset: number): Promise<void> {
    if (this.#lane !== null) return this.#submitToLane(this.#lane, chunks, offset, true)
    await this.write(chunks, offset)
    await this.datasync()
  }

  async read(offset: number, length: number): Promise<Buffer> {
    assert(Number.isSafeInteger(offset) && offset >= 0)
    assert(Number.isSafeInteger(length) && length >= 0)
    const buffer = Buffer.allocUnsafeSlow(length)
    let filled = 0
    while (filled < length) {
      const { bytesRead } = await attempt('read', this.path, () =>
        this.#handle.read(buffer, filled, length - filled, offset + filled),
      )
      if (bytesRead === 0) return buffer.subarray(0, filled)
      filled += bytesRead
    }
    assert(filled === length)
    return buffer
  }

  async size(): Promise<number> {
    return (await attempt('size', this.path, () => this.#handle.stat())).size
  }

  async truncate(sizeBytes: number): Promise<void> {
    assert(Number.isSafeInteger(sizeBytes) && sizeBytes >= 0)
    await attempt('truncate', this.path, () => this.#handle.truncate(sizeBytes))
  }

  // A closed descriptor's number can be reused at once, so no batch may still be in flight.
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    await this.#lastIoBatch
    await attempt('close', this.path, () => this.#handle.close())
  }

  #submitToLane(lane: LogLane, chunks: readonly Uint8Array[], offset: number, syncs: boolean): Promise<void> {
    if (this.#isClosed) {
      return Promise.reject(new DiskFault(chunks.length > 0 ? 'write' : 'datasync', this.path, 'EBADF'))
    }
    const finished = (): void => this.#progress?.logFinished()
    this.#progress?.logBegun()
    const ioBatch = lane.run({ descriptor: this.#handle.fd, path: this.path, chunks, offset, syncs })
    // The caller receives the failure; `close` only needs to know that the batch has finished.
    this.#lastIoBatch = ioBatch.then(finished, finished)
    return ioBatch
  }
}

type VectorWriter = {
  writev(chunks: readonly Uint8Array[], position: number): Promise<{ readonly bytesWritten: number }>
}

/** Writes all bytes, continuing after short writes. */
export async function writeFully(
  handle: VectorWriter,
  chunks: readonly Uint8Array[],
  offset: number,
): Promise<void> {
  let rest = chunks.filter((chunk) => chunk.length > 0)
  let position = offset
  while (rest.length > 0) {
    const { bytesWritten } = await handle.writev(rest, position)
    if (bytesWritten <= 0)
      throw Object.assign(new Error('write made no progress'), { code: 'EIO', errno: -5 })
    position += bytesWritten
    rest = dropBytes(rest, bytesWritten)
  }
}

function dropBytes(chunks: readonly Uint8Array[], count: number): Uint8Array[] {
  let skip = count
  let index = 0
  for (; index < chunks.length; index++) {
    const length = chunks[index]?.length ?? 0
    if (skip < length) break
    skip -= length
  }
  const [first, ...others] = chunks.slice(index)
  if (first === undefined) {
    assert(skip === 0)
    return []
  }
  return [skip === 0 ? first : first.subarray(skip), ...others]
}

async function attempt<T>(operation: DiskOperation, path: string, act: () => Promise<T>): Promise<T> {
  try {
    return await act()
  } catch (error) {
    if (error instanceof DiskFault) throw error
    const { code, errno } = error as NodeJS.ErrnoException
    if (typeof code !== 'string' || typeof errno !== 'number') throw error
    throw new DiskFault(operation, path, code, error)
  }
}
