/**
 * Keeps a node's fence (base/node-fence.ts) on its disk and in its transport, and stops the node if the fence excludes it.
 *
 * Failure model: a new fence takes effect at once, and a coordinator is answered only when it is durable. The catalog holds a
 * second copy, which replaces a corrupt file.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import {
  type FenceNotice,
  isFenced,
  mergeFences,
  NO_FENCE,
  type NodeFence,
} from '../../../base/node-fence.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import { FENCE_FILE, readFence, writeFence } from '../../../storage/fence-file.ts'

export type FenceSources = {
  readonly disk: Disk
  readonly logger: Logger
  /** Null until the node is a member of a cluster. */
  readonly member: () => Omit<FenceNotice, 'fence'> | null
  readonly onChange: (fence: NodeFence) => void
  readonly onFenced: (error: StorageError) => void
}

export class FenceKeeper {
  readonly #sources: FenceSources
  #fence = NO_FENCE
  #stored = NO_FENCE
  #notice: FenceNotice | null = null
  /** Serializes the writes of the file. Never rejects. */
  #writing: Promise<unknown> = Promise.resolve()

  constructor(sources: FenceSources) {
    this.#sources = sources
  }

  get current(): NodeFence {
    return this.#fence
  }

  /** Null until the node is a member of a cluster. It is the same object until the fence changes. */
  get notice(): FenceNotice | null {
    if (this.#notice?.fence === this.#fence) return this.#notice
    const member = this.#sources.member()
    this.#notice = member && { ...member, fence: this.#fence }
    return this.#notice
  }

  /** Call before the peer port opens. Throws if this node was declared lost. */
  async load(): Promise<void> {
    const { disk, logger, member, onChange } = this.#sources
    const clusterId = member()?.clusterId
    if (clusterId === undefined) return
    const stored = await readFence(disk, clusterId)
    if (stored === null) logger.error(`the file ${FENCE_FILE} is corrupt; using the copy in the catalog`)
    this.#stored = stored ?? NO_FENCE
    this.#fence = this.#stored
    onChange(this.#fence)
    if (this.#isSelfFenced) throw declaredLost()
  }

  /** Adds the nodes that `fence` excludes. Resolves when the result is durable. */
  extend(fence: NodeFence): Promise<void> {
    const merged = mergeFences(this.#fence, fence)
    if (merged !== this.#fence) {
      this.#fence = merged
      this.#sources.onChange(merged)
    }
    const written = this.#writing.then(() => this.#write())
    this.#writing = written.catch(() => {})
    return written
  }

  /** Adopts the fence of the catalog or of a peer. If it excludes this node, stores it and then fails the node. */
  async learn(fence: NodeFence): Promise<void> {
    if (mergeFences(this.#stored, fence) === this.#stored) return
    await this.extend(fence).catch((error: unknown) =>
      this.#sources.logger.error(`writing the file ${FENCE_FILE} failed`, { error }),
    )
    if (this.#isSelfFenced) this.#sources.onFenced(declaredLost())
  }

  /** Resolves when no write is in flight. */
  async settle(): Promise<void> {
    await this.#writing
  }

  get #isSelfFenced(): boolean {
    const member = this.#sources.member()
    return member !== null && isFenced(this.#fence, member.replicaId)
  }

  async #write(): Promise<void> {
    const [fence, member] = [this.#fence, this.#sources.member()]
    if (fence === this.#stored || member === null) return
    await writeFence(this.#sources.disk, member.clusterId, fence)
    this.#stored = fence
  }
}

function declaredLost(): StorageError {
  return storageError('joinRefused', {
    message:
      'this node was declared lost by holdfast cluster recover, and its cluster has continued without it',
    context: { isRemoved: true },
    hint: 'Its data directory may hold writes that the cluster has lost: see docs/operations/quorum-loss.md. To add the host again, start the node with --join and an empty data directory.',
  })
}
