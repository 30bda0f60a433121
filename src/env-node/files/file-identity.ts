/** Tells a file from another that later takes its path. Keep the file open, or its inode number can be reused. */
import { type BigIntStats, closeSync, constants, fstatSync, openSync, readFileSync, statSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { devNull, constants as system } from 'node:os'

type InodeIdentity = { readonly path: string; readonly dev: bigint; readonly ino: bigint }
/** A file that begins with its owner's token. Only another token displaces it; a deletion does not. */
export type TokenIdentity = { readonly path: string; readonly token: string }
export type FileIdentity = InodeIdentity | TokenIdentity

export const TOKEN_LENGTH = 16

/** Other errors, such as EIO, do not prove a change. They are disk failures, which the caller's own I/O reports. */
const GONE: readonly unknown[] = ['ENOENT', 'ENOTDIR', 'ELOOP', 'ESTALE']
const EXACT = { bigint: true } as const

export async function identifyFile(path: string): Promise<FileIdentity> {
  const { dev, ino } = await stat(path, EXACT)
  return { path, dev, ino }
}

/** Whether the path now names another file, or none. */
export function isDisplaced(file: FileIdentity): Promise<boolean> {
  if ('token' in file)
    return readFile(file.path, 'utf8').then(
      (text) => hasOtherToken(file, text),
      () => false,
    )
  return stat(file.path, EXACT).then((found) => differs(file, found), isGone)
}

/** Throws ESTALE if a file is displaced. It blocks, so it is for worker threads. */
export function verifyFiles(files: readonly FileIdentity[]): void {
  const displaced = files.find(isDisplacedSync)
  if (displaced !== undefined) throw staleError(`${displaced.path} was deleted, moved or replaced`)
}

function isDisplacedSync(file: FileIdentity): boolean {
  try {
    if ('token' in file) return hasOtherToken(file, readFileSync(file.path, 'utf8'))
    return differs(file, statSync(file.path, EXACT))
  } catch (error) {
    return !('token' in file) && isGone(error)
  }
}

function hasOtherToken({ token }: TokenIdentity, text: string): boolean {
  return text.length >= TOKEN_LENGTH && !text.startsWith(token)
}

/** Matches the results of `pinDirectory`, which mean nothing to the reader of an error message. */
export const PINNED_PATHS: RegExp = /\/proc\/self\/fd\/\d+|\/\.vol\/\d+\/\d+/g

export type PinnedDirectory = {
  /** Must not be used after `close`, when another directory can take the descriptor's number. */
  readonly path: string
  /** The exit of the thread also closes it. */
  close(): void
}

export type RevocablePin = PinnedDirectory & {
  /** Makes `path` lead nowhere, if the host has `/proc`. `close` must still be called. */
  revoke(): void
}

/**
 * Returns a path that keeps naming this directory after a rename, and never names its replacement. It is for native code that
 * creates and deletes files by path in its own threads. A host without such paths gets the original one.
 */
export function pinDirectory(directory: string): RevocablePin {
  const descriptor = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY)
  const held = [descriptor]
  const close = (): void => {
    for (const one of held.splice(0)) closeSync(one)
  }
  const revoke = (): void => {
    close()
    // Node.js has no dup2. A new descriptor takes the lowest free number, so this keeps another directory from taking it.
    while ((held.at(-1) ?? -1) < descriptor) held.push(openSync(devNull, 'r'))
  }
  const { dev, ino } = fstatSync(descriptor, EXACT)
  const path = process.platform === 'darwin' ? `/.vol/${dev}/${ino}` : `/proc/self/fd/${descriptor}`
  return { path: resolves({ path: `${path}/.`, dev, ino }) ? path : directory, revoke, close }
}

function resolves(file: InodeIdentity): boolean {
  try {
    return !differs(file, statSync(file.path, EXACT))
  } catch {
    return false
  }
}

function differs(file: InodeIdentity, found: BigIntStats): boolean {
  return file.ino !== found.ino || file.dev !== found.dev
}

function isGone(error: unknown): boolean {
  return GONE.includes((error as NodeJS.ErrnoException).code)
}

/** Windows defines this error only for sockets. */
export const STALE_ERRNO: number = -(system.errno.ESTALE ?? system.errno.WSAESTALE)

/** An error in the form of a failed system call. */
export function staleError(message: string): Error {
  return Object.assign(new Error(message), { code: 'ESTALE', errno: STALE_ERRNO })
}
