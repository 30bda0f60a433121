/**
 * A thread that is stuck in a procedure can send no message. The views' thread therefore records in shared memory whose code it is
 * running, and the node's thread reads that (procedure-watchdog.ts).
 */

import { crc32 } from 'node:zlib'

const [OWNER, CALL, CHECKSUM, STRETCH, CELLS] = [0, 1, 2, 3, 4]
const NO_OWNER = 0

/** The `owner` of the code that belongs to no call, such as a timer that the module starts when it is loaded. */
export const MODULE_OWNER = -1

export type CodeOwner = {
  /** `MODULE_OWNER`, or the procedure's position in the module, counted from 1. */
  readonly owner: number
  /** The serial number of the call. */
  readonly call: number
  /** The `checksumOf` the call's `identity`. */
  readonly checksum: number
}

export function checksumOf(identity: string): number {
  return crc32(identity) | 0
}

export class CodeMarker {
  readonly buffer: SharedArrayBuffer
  readonly #cells: Int32Array

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(CELLS * Int32Array.BYTES_PER_ELEMENT)) {
    this.buffer = buffer
    this.#cells = new Int32Array(buffer)
  }

  /** A new stretch begins only after the thread has run its own code, so an endless chain of callbacks is one stretch. */
  enter({ owner, call, checksum }: CodeOwner): void {
    const cells = this.#cells
    if (Atomics.load(cells, OWNER) === NO_OWNER) Atomics.add(cells, STRETCH, 1)
    Atomics.store(cells, CALL, call)
    Atomics.store(cells, CHECKSUM, checksum)
    Atomics.store(cells, OWNER, owner)
  }

  leave(): void {
    Atomics.store(this.#cells, OWNER, NO_OWNER)
  }

  /** Null while the thread runs its own code. The fields belong together only if two results have the same `stretch`. */
  read(): (CodeOwner & { readonly stretch: number }) | null {
    const load = (cell: number): number => Atomics.load(this.#cells, cell)
    const owner = load(OWNER)
    return owner === NO_OWNER
      ? null
      : { owner, call: load(CALL), checksum: load(CHECKSUM), stretch: load(STRETCH) }
  }
}
