/**
 * Lost and misdirected writes, which the disk reports as successful.
 *
 * A lost write is detected through later ones, because the WAL's next frame does not continue the previous one. If a host
 * loses its very last write and then crashes, its disk is as it was before that write and the loss is undetectable. That
 * case is outside the store's guarantees (docs/internals/formats/log.md, "Ambiguous cases"). So a write is permanently lost
 * only once a later write of the file is durable; if the host crashes first, the write is applied after all.
 */
import type { Buffer } from 'node:buffer'
import type { SimInode } from './disk-inode.ts'

type Lost = {
  readonly inode: SimInode
  readonly bytes: Buffer
  readonly offset: number
  /** The sequence number of the next write to the file, or null if there is none yet. */
  followedAt: number | null
}

export class SilentLosses {
  #lost: Lost[] = []
  /** The number of writes that were permanently lost. */
  count = 0

  add(inode: SimInode, bytes: Buffer, offset: number): void {
    this.#lost.push({ inode, bytes, offset, followedAt: null })
  }

  /** Records a later write to this file. */
  written(inode: SimInode): void {
    for (const lost of this.#lost) if (lost.inode === inode) lost.followedAt ??= inode.syncPoint()
  }

  /** Records that a datasync that began at `point` has completed. */
  synced(inode: SimInode, point: number): void {
    const stillOpen = this.#lost.filter(
      (lost) => lost.inode !== inode || lost.followedAt === null || lost.followedAt > point,
    )
    this.count += this.#lost.length - stillOpen.length
    this.#lost = stillOpen
  }

  /** On a crash, applies the dropped writes whose loss is not permanent yet, because no later write is durable. */
  settle(): void {
    for (const { inode, bytes, offset } of this.#lost) {
      inode.write(bytes, offset)
      inode.sync(inode.syncPoint())
    }
    this.#lost = []
  }
}
