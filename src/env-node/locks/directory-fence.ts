/**
 * Detects that the path of a locked data directory no longer leads to it. A lock protects a file, not its path, so another node
 * may then own that path (docs/internals/design/directory-ownership.md).
 *
 * Failure model: a detected loss is permanent, even if the directory is moved back.
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import {
  type FileIdentity,
  identifyFile,
  isDisplaced,
  staleError,
  type TokenIdentity,
} from '../files/file-identity.ts'

export class DirectoryFence {
  readonly directory: string
  readonly #files = new Map<string, FileIdentity>()
  readonly #lost = Promise.withResolvers<StorageError>()
  #loss: StorageError | null = null

  constructor(directory: string) {
    this.directory = directory
  }

  /** The files that must stay at their paths. Other threads check them directly. */
  get files(): readonly FileIdentity[] {
    return [...this.#files.values()]
  }

  /** The result of the checks so far. */
  get isLost(): boolean {
    return this.#loss !== null
  }

  /** Resolves when a check detects the loss. */
  get lost(): Promise<StorageError> {
    return this.#lost.promise
  }

  /** From now on, the directory is lost if this file or subdirectory is displaced. */
  async watch(path: string): Promise<void> {
    if (!this.#files.has(path)) this.#files.set(path, await identifyFile(path))
  }

  /** From now on, the directory is lost if another process replaces the token. */
  watchToken(file: TokenIdentity): void {
    this.#files.set(file.path, file)
  }

  /** Resolves with the loss, or with null while this process owns the path. Never rejects. */
  async check(): Promise<StorageError | null> {
    if (this.#loss !== null) return this.#loss
    const { files } = this
    const file = files[(await Promise.all(files.map(isDisplaced))).indexOf(true)]
    if (file !== undefined) {
      this.#loss ??= lossOf(this.directory, file)
      this.#lost.resolve(this.#loss)
    }
    return this.#loss
  }

  /** Call before accessing the directory by path. Rejects with ESTALE, which the storage layers handle as any disk error. */
  async verify(): Promise<void> {
    const loss = await this.check()
    if (loss !== null) throw staleError(loss.message)
  }
}

function lossOf(directory: string, file: FileIdentity): StorageError {
  if ('token' in file)
    return storageError('dataDirectoryLost', {
      message: `another process took over the data directory ${directory} through a mount that does not share locks`,
      hint: 'Open the directory from one host or container only. Others can connect to its ports.',
      context: { directory, isTakenOver: true },
    })
  return storageError('dataDirectoryLost', {
    message: `the data directory was deleted, moved or replaced while in use: ${file.path} is no longer the original`,
    context: { directory },
  })
}
