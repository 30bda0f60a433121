/**
 * The operator's hold on the cluster version. It is local to a node, so that it applies from that node's first start
 * on a new release. A hold on one member is enough: the version rises only when every member agrees.
 *
 * Failure model: a hold is durable before it is acknowledged. A torn or corrupt file counts as a hold at the current version.
 */
import type { Disk } from '../../../env/disk.ts'
import { readAdvice, writeAdvice } from '../../../storage/advice-file.ts'

export const HOLD_FILE = 'version-hold.json'

export class VersionHold {
  readonly #disk: Disk
  #version: number | null
  #writing: Promise<void> = Promise.resolve()

  /** `configured`: the option `hold-cluster-version`. */
  constructor(disk: Disk, configured: number | null) {
    this.#disk = disk
    this.#version = configured
  }

  /** The cluster version must not rise above this; null: no hold. */
  get version(): number | null {
    return this.#version
  }

  async load(): Promise<void> {
    if (!(await this.#disk.exists(HOLD_FILE))) return
    const found = await readAdvice(this.#disk, HOLD_FILE)
    const stored = Number.isSafeInteger(found) ? (found as number) : 1
    this.#version = Math.min(stored, this.#version ?? stored)
  }

  /** Null releases the hold, and overrides the option until the next start. */
  set(version: number | null): Promise<void> {
    const write = (): Promise<void> => this.#write(version)
    this.#writing = this.#writing.then(write, write)
    return this.#writing
  }

  async #write(version: number | null): Promise<void> {
    if (version !== null) {
      this.#version = version
      await writeAdvice(this.#disk, HOLD_FILE, version)
      return
    }
    if (await this.#disk.exists(HOLD_FILE)) {
      await this.#disk.remove(HOLD_FILE)
      await this.#disk.syncDirectory('')
    }
    this.#version = null
  }
}
