/** The commit queue's part of a frame of procedure calls: what it does before and after the round. */

import { FIRST_BUCKET_SLOT } from '../../../base/buckets.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { bucketOf } from '../../../state/tables/columns/sharding.ts'
import type { MemberOutcome, RoundOutput } from '../../../state/tables/executor/execute-round.ts'
import type { BatchOutcome } from '../../../state/tables/executor/procedure-calls.ts'
import { explain } from '../../../state/tables/refusals/explain.ts'
import { coverRanges } from '../../../state/tables/shard/given-keys.ts'
import type { ReadContext } from '../call/call.ts'
import type { Deferred, Frame, KeyCommand } from '../frames/frame.ts'
import { checkJobs } from './commit-jobs.ts'
import type { QueuedFrame } from './queued-frame.ts'
import type { QueueSources } from './round-owner.ts'

const POLL_MS = 20
const LOAD_TIMEOUT_MS = 10_000

/**
 * A procedure runs only beside the views, so the frame waits until this node's are ready. Returns false if the node holds no replica
 * of a shard. The gateway then plans the frame again, and forwards it to the leader.
 */
export async function awaitOwnViews(
  { feeds, reader, clock }: Pick<QueueSources, 'feeds' | 'reader' | 'clock'>,
  { shards }: Frame,
  { signal }: ReadContext,
): Promise<boolean> {
  const untilMs = clock.monotonicMs() + LOAD_TIMEOUT_MS
  for (const { shard } of shards)
    for (
      let feed = feeds.feedOf(shard);
      feed?.isLoaded !== true || feed.isIndexing;
      feed = feeds.feedOf(shard)
    ) {
      // The read finds the leader, or fails if the group has none.
      if (feed === null) return reader.nextSequence(shard).then(() => false)
      if (feeds.crashes.fault !== null) throw feeds.crashes.fault
      if (clock.monotonicMs() > untilMs)
        throw storageError('groupUnavailable', explain({ kind: 'notYetLoaded' }))
      await sleep(clock, POLL_MS)
      signal?.throwIfAborted()
    }
  return true
}

export function commandsOfCalls({ commands }: BatchOutcome, database: number): KeyCommand[] {
  return commands.map(([, args]) => ({ args, database, member: 0 }))
}

/**
 * Sets `withEffects` in each frame, and returns null. The round occupies its shards meanwhile, so it must not wait long for the group
 * of a queue. After a frame's `checkMsMax`, this gives up, and returns the slots of the queues for each frame that is still waiting.
 */
export async function addEffectsOfCalls(
  sources: Pick<QueueSources, 'outbox' | 'clock'>,
  frames: readonly QueuedFrame[],
  output: RoundOutput,
): Promise<ReadonlyMap<QueuedFrame, { readonly slowSlots: readonly number[] }> | null> {
  const waiting = new Map<QueuedFrame, { readonly slowSlots: readonly number[] }>()
  let waitMs = 0
  const added = frames.map(async (queued, at) => {
    const outcome = output.frames[at]?.[0]
    const commands = (outcome?.kind === 'done' && outcome.called?.commands) || []
    waiting.set(queued, { slowSlots: [...new Set(commands.map(([, args]) => slotOf(args[1] ?? '')))] })
    waitMs = Math.max(waitMs, queued.frame.members[0]?.batch?.checkMsMax ?? 0)
    const frame = await withEffectsOfCalls(sources, queued.frame, outcome)
    waiting.delete(queued)
    return frame
  })
  const timeout = Promise.withResolvers<null>()
  const timer = sources.clock.setTimer(waitMs, () => timeout.resolve(null))
  const all = await Promise.race([Promise.all(added), timeout.promise]).finally(() => timer.cancel())
  if (all === null) return waiting
  for (const [at, queued] of frames.entries()) queued.withEffects = all[at] as Frame
  return null
}

/** Adds to the frame what an ordinary one has from its gateway: the job commands of the calls, and the keys that they have chosen. */
async function withEffectsOfCalls(
  { outbox }: Pick<QueueSources, 'outbox'>,
  frame: Frame,
  outcome: MemberOutcome | undefined,
): Promise<Frame> {
  const batch = frame.members[0]?.batch
  const called = outcome?.kind === 'done' ? outcome.called : undefined
  if (batch === undefined || called === undefined) return frame
  const shards = [...frame.shards]
  for (const [at, own] of Map.groupBy(called.givenKeys, ([draft]) => draft)) {
    const givenKeys = coverRanges(own.flatMap(([, keys]) => keys.map((key) => [key, key] as const)))
    shards[at] = { ...(shards[at] as Frame['shards'][number]), givenKeys }
  }
  if (frame.keys === null || called.commands.length === 0) return { ...frame, shards, keys: null }
  const [direct, deferred]: [KeyCommand[], Deferred[]] = [[], []]
  for (const [position, command] of commandsOfCalls(called, batch.database).entries()) {
    const tenant = batch.calls[called.commands[position]?.[0] as number]?.tenant
    if (tenant === undefined) direct.push(command)
    else deferred.push({ command, position, bucket: FIRST_BUCKET_SLOT + bucketOf(tenant) })
  }
  const jobs = deferred.length === 0 ? [] : await checkJobs(outbox, deferred, batch.readsFences)
  return { ...frame, shards, keys: { ...frame.keys, commands: direct, jobs } }
}
