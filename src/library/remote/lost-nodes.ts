/**
 * The nodes that a recovery from quorum loss has excluded, as far as one handle knows. If they return, two of them can serve the
 * old state of a group, so the handle must not use them (docs/internals/design/quorum-recovery.md#fencing).
 */
import {
  type FenceNotice,
  isFenced,
  mergeFences,
  NO_FENCE,
  NOTICE_SHAPE,
  type NodeFence,
} from '../../base/node-fence.ts'
import type { RespReply } from '../../client/resp-parser.ts'

export class LostNodes {
  /** The cluster of the node that has identified itself last. */
  clusterId: string | null = null
  /** By cluster ID, because the handle's addresses may come to lead to a restored cluster. */
  readonly #fences = new Map<string, NodeFence>()
  readonly #listeners: (() => void)[] = []

  /** `listener` is called whenever more nodes may have become lost. */
  subscribe(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** `node` is null if it has not identified itself. */
  includes(node: FenceNotice | null): boolean {
    return node !== null && isFenced(this.#fenceOf(node), node.replicaId)
  }

  /** Adopts the fence that a reply carries, unless its sender is lost. Returns the sender, or null if the reply has no notice. */
  learnFrom(reply: RespReply): FenceNotice | null {
    const text: unknown = Array.isArray(reply) ? reply[2] : undefined
    if (typeof text !== 'string') return null
    const notice = JSON.parse(text) as FenceNotice
    if (!NOTICE_SHAPE(notice)) return null
    this.clusterId = notice.clusterId
    const known = this.#fenceOf(notice)
    const merged = this.includes(notice) ? known : mergeFences(known, notice.fence)
    if (merged === known) return notice
    this.#fences.set(notice.clusterId, merged)
    for (const listener of this.#listeners) listener()
    return notice
  }

  #fenceOf({ clusterId }: FenceNotice): NodeFence {
    return this.#fences.get(clusterId) ?? NO_FENCE
  }
}
