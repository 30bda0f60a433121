/** Releases the shard pins that no pending snapshot needs. A stale state is safe: it keeps more pins, and snapshots that it lacks lie beyond its horizon. */
import { formatUnpin } from '../../../vector/shard/snapshot-steps.ts'
import { type SnapshotContext, shardsOf } from './snapshot-context.ts'

export async function releaseShardPins(
  { catalog, router }: SnapshotContext,
  owner: { readonly collectionId: number; readonly shardCount: number },
): Promise<void> {
  const { nextId, snapshots } = catalog.known
  const kept = snapshots.filter(
    ({ phase, collectionId }) => phase === 'PENDING' && collectionId === owner.collectionId,
  )
  const step = formatUnpin({ horizon: nextId, kept: kept.map(({ id }) => id) })
  await Promise.all(shardsOf(owner).map((shard) => router.ask(shard, step, true)))
}

/**
 * A backup and a recovery from quorum loss take each group at a different moment. A shard can therefore hold a pin that the control
 * group has recorded as released, which would block compaction and the collection's removal for ever. Both start a new process, so
 * one pass per process finds every such pin.
 */
export class OrphanedPinSweep {
  readonly #context: SnapshotContext
  /** A retry resumes at this collection ID. */
  #nextId = 0
  #isDone = false

  constructor(context: SnapshotContext) {
    this.#context = context
  }

  get isDone(): boolean {
    return this.#isDone
  }

  async run(signal: AbortSignal): Promise<void> {
    await this.#context.catalog.read()
    const { collections, dropped } = await this.#context.collections.read()
    const remaining = [...collections, ...dropped].filter(({ id }) => id >= this.#nextId)
    for (const { id, shardCount } of remaining.sort((left, right) => left.id - right.id)) {
      signal.throwIfAborted()
      await releaseShardPins(this.#context, { collectionId: id, shardCount })
      this.#nextId = id + 1
    }
    this.#isDone = true
  }
}
