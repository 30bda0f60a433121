/**
 * A gateway can fail between a commit and the delivery of its outbox messages. The leader of each bucket therefore
 * sweeps the outbox periodically: it delivers the messages that are left, and deletes the delivered ones.
 *
 * Failure model: a lane that fails is logged and retried by the next sweep, and the other lanes proceed.
 */
import { BUCKET_COUNT, FIRST_BUCKET_SLOT } from '../../../base/buckets.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import type { GroupId } from '../../../base/ids.ts'
import { type Clock, logicalNowMs, type Timer } from '../../../env/clock.ts'
import { type Logger, USER_TEXT_FIELD } from '../../../env/logger.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { type Catalog, groupOfSlot } from '../../../state/cluster/catalog.ts'
import {
  type Delivery,
  isCompletion,
  type Lane,
  type OutboxCommand,
  SEQUENCES_PER_MS,
} from '../../../state/keys/outbox/outbox-command.ts'
import type { Metric } from '../../common/metrics-text.ts'
import type { Listed, OutboxRelay } from './outbox-relay.ts'

const SWEEP_MS = 1_000
/**
 * How long a delivered message with replies or job receipts is kept. A retried commit can then still get its replies,
 * and a lease check rarely has to be repeated. Safety does not depend on this time.
 */
const RETENTION_MS = 10_000
const WARNING_INTERVAL_MS = 60_000

type Sources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly relay: OutboxRelay
  readonly clusterCatalog: () => Catalog | null
  readonly groupHere: (group: GroupId) => AnyGroup | null
}

export class OutboxSweeper {
  readonly #sources: Sources
  /** The applied index at which each bucket was last found empty. An idle bucket is not read again. */
  readonly #emptyAt = new Map<number, string>()
  #oldestMs = 0
  #nextWarningMs = Number.NEGATIVE_INFINITY
  #timer: Timer | null = null

  constructor(sources: Sources) {
    this.#sources = sources
  }

  start(): void {
    this.#timer = startPeriodicTask(this.#sources.clock, SWEEP_MS, async () => {
      const sweeps = Array.from({ length: BUCKET_COUNT }, (_, number) =>
        this.#sweep(FIRST_BUCKET_SLOT + number),
      )
      this.#oldestMs = Math.max(...(await Promise.all(sweeps)))
    })
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
  }

  metric(): Metric {
    return outboxMetric(this.#oldestMs)
  }

  /** Sweeps each lane of the bucket, if this node leads it. Returns the age of its oldest message. */
  async #sweep(bucket: number): Promise<number> {
    const catalog = this.#sources.clusterCatalog()
    const owner = catalog && groupOfSlot(catalog, bucket)
    const group = owner === null ? null : this.#sources.groupHere(owner)
    if (!group?.isLeader) return 0
    const applied = `${owner}/${group.store.applied.position.index}`
    if (this.#emptyAt.get(bucket) === applied) return 0
    let listed = await peek(group, { bucket, queueSlot: 0 })
    if (listed?.length === 0) this.#emptyAt.set(bucket, applied)
    let oldestMs = 0
    while (listed?.[0] !== undefined && this.#timer !== null) {
      const [queueSlot, sequence] = listed[0]
      oldestMs = Math.max(oldestMs, this.#ageMs(sequence))
      await this.#sweepLane({ bucket, queueSlot }).catch((error: unknown) => this.#report(bucket, error))
      listed = await peek(group, { bucket, queueSlot: queueSlot + 1 })
    }
    return oldestMs
  }

  async #sweepLane(lane: Lane): Promise<void> {
    const { clock, relay } = this.#sources
    const [cursor = 0] = (await relay.check(lane.queueSlot, [lane], [])).cursors
    for await (const page of relay.pages(lane, 0, cursor)) {
      const expired = page.filter((delivery) => !this.#isRetained(delivery))
      if (expired.length > 0) await relay.remove(lane, expired)
      if (expired.length < page.length) break
    }
    const untilMs = clock.monotonicMs() + SWEEP_MS
    for await (const page of relay.pages(lane, cursor, Number.MAX_SAFE_INTEGER)) {
      // The gateway of a recent commit is probably still delivering it.
      if (this.#ageMs((page[0] as Delivery).sequence) < SWEEP_MS) break
      await relay.deliver(lane.queueSlot, page)
      // A lane that keeps growing would otherwise prevent the next sweep of every bucket.
      if (clock.monotonicMs() >= untilMs) break
    }
  }

  #isRetained({ sequence, message }: Delivery): boolean {
    return (
      (message.keepsReplies || message.commands.some(isCompletion)) && this.#ageMs(sequence) < RETENTION_MS
    )
  }

  /** A message from the future counts as old, because a wrong clock may have advanced the group's logical time. */
  #ageMs(sequence: number): number {
    return Math.abs(logicalNowMs(this.#sources.clock) - sequence / SEQUENCES_PER_MS)
  }

  #report(bucket: number, error: unknown): void {
    if (!(error instanceof StorageError)) throw error
    const { clock, logger } = this.#sources
    if (this.#timer === null || clock.monotonicMs() < this.#nextWarningMs) return
    this.#nextWarningMs = clock.monotonicMs() + WARNING_INTERVAL_MS
    logger.warning('outbox relay failed; retrying', {
      bucket: bucket - FIRST_BUCKET_SLOT,
      [USER_TEXT_FIELD]: error.message,
    })
  }
}

/** Finds the first message of this lane or a later one in the local state. Null if the replica cannot serve the bucket now. */
function peek(group: AnyGroup, lane: Lane): Promise<Listed | null> {
  const command: OutboxCommand = {
    kind: 'outbox',
    slot: lane.bucket,
    step: { kind: 'list', lane, after: 0, limit: 1 },
  }
  return new Promise((resolve) =>
    group.peek(command, {
      reply: (reply) => resolve(Array.isArray(reply) ? reply : null),
      fail: () => resolve(null),
    }),
  )
}

export function outboxMetric(oldestMs: number): Metric {
  return {
    name: 'holdfast_outbox_oldest_message_seconds',
    kind: 'gauge',
    help: 'Age of the oldest outbox message in the buckets that this node leads',
    samples: [{ labels: {}, value: oldestMs / 1_000 }],
  }
}
