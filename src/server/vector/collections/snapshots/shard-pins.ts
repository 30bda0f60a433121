/** Releases the shard pins that no pending snapshot needs. A stale state is safe: it keeps more pins, and snapshots that it lacks lie beyond its horizon. */
import { formatUnpin } from '../../../../vector/shard/snapshot-steps.ts'
import { type SnapshotContext, shardsOf } from './snapshot-context.ts'

/** The collections that the sweep sends together, so that they share a quorum round. */
const SWEEP_BATCH = 32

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
    const remaining = [...collections, ...dropped]
      .filter(({ id }) => id >= this.#nextId)
      .map(({ id, shardCount }) => ({ collectionId: id, shardCount }))
      .sort((left, right) => left.collectionId - right.collectionId)
    while (remaining.length > 0) {
      signal.throwIfAborted()
      const batch = remaining.splice(0, SWEEP_BATCH)
      await Promise.all(batch.map((owner) => releaseShardPins(this.#context, owner)))
      this.#nextId = Math.max(...batch.map(({ collectionId }) => collectionId)) + 1
    }
    this.#isDone = true
  }
}
