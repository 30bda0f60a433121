/** Tells a file from another that later takes its path. Keep the file open, or its inode number can be reused. */
import { type BigIntStats, closeSync, constants, fstatSync, openSync, statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { constants as system } from 'node:os'

export type FileIdentity = { readonly path: string; readonly dev: bigint; readonly ino: bigint }

/** Other errors, such as EIO, do not prove a change. They are disk failures, which the caller's own I/O reports. */
const GONE: readonly unknown[] = ['ENOENT', 'ENOTDIR', 'ELOOP', 'ESTALE']
const EXACT = { bigint: true } as const

export async function identifyFile(path: string): Promise<FileIdentity> {
  const { dev, ino } = await stat(path, EXACT)
  return { path, dev, ino }
}

/** Whether the path now names another file, or none. */
export function isDisplaced(file: FileIdentity): Promise<boolean> {
  return stat(file.path, EXACT).then((found) => differs(file, found), isGone)
}

/** Throws ESTALE if a file is displaced. It blocks, so it is for worker threads. */
export function verifyFiles(files: readonly FileIdentity[]): void {
  const displaced = files.find(isDisplacedSync)
  if (displaced !== undefined) throw staleError(`${displaced.path} was deleted, moved or replaced`)
}

function isDisplacedSync(file: FileIdentity): boolean {
  try {
    return differs(file, statSync(file.path, EXACT))
  } catch (error) {
    return isGone(error)
  }
}

/** Matches the results of `pinDirectory`, which mean nothing to the reader of an error message. */
export const PINNED_PATHS: RegExp = /\/proc\/self\/fd\/\d+|\/\.vol\/\d+\/\d+/g

export type PinnedDirectory = {
  /** Must not be used after `close`, when another directory can take the descriptor's number. */
  readonly path: string
  /** The exit of the thread also closes it. */
  close(): void
}

/**
 * Returns a path that keeps naming this directory after a rename, and never names its replacement. It is for native code that
 * creates and deletes files by path in its own threads. A host without such paths gets the original one.
 */
export function pinDirectory(directory: string): PinnedDirectory {
  const descriptor = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY)
  const close = (): void => closeSync(descriptor)
  const { dev, ino } = fstatSync(descriptor, EXACT)
  const path = process.platform === 'darwin' ? `/.vol/${dev}/${ino}` : `/proc/self/fd/${descriptor}`
  return { path: resolves({ path: `${path}/.`, dev, ino }) ? path : directory, close }
}

function resolves(file: FileIdentity): boolean {
  try {
    return !differs(file, statSync(file.path, EXACT))
  } catch {
    return false
  }
}

function differs(file: FileIdentity, found: BigIntStats): boolean {
  return file.ino !== found.ino || file.dev !== found.dev
}

function isGone(error: unknown): boolean {
  return GONE.includes((error as NodeJS.ErrnoException).code)
}

/** An error in the form of a failed system call. */
export function staleError(message: string): Error {
  return Object.assign(new Error(message), { code: 'ESTALE', errno: -system.errno.ESTALE })
}
