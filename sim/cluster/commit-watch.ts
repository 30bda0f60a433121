/**
 * Counts what the commit queues of all simulated nodes do, so that a run can show which of their paths it has tested.
 * It wraps methods of the product's classes without changing their results, so a process can have one watch at a time.
 */

import type { ByteString } from '../../src/base/bytes.ts'
import type { GroupId } from '../../src/base/ids.ts'
import { ProcedureFrames } from '../../src/library/commits/procedure-frames.ts'
import type { Frame, FrameReply } from '../../src/server/tables/frames/frame.ts'
import { CommitQueues } from '../../src/server/tables/queue/commit-queues.ts'
import { ShardRouter } from '../../src/server/tables/shards/shard-router.ts'
import { outcomeOfReply } from '../../src/state/keys/transactions/atomic-outcome.ts'
import { ShardStep } from '../../src/state/tables/shard/execute-shard.ts'
import { isAccepted } from '../../src/state/tables/shard/guarded-write.ts'

export type CommitCounts = {
  frames: number
  /** The frames with several members. */
  shared: number
  /** The frames whose gateway did not lead their group. */
  forwarded: number
  /** The commands that followed one in flight, and those of them that the group refused. */
  chained: number
  refused: number
  /** The procedure calls whose handle has received their result or their own error. */
  calls: number
  /** The calls whose frame a gateway has submitted again, and those that a receipt has answered. */
  retriedCalls: number
  storedAnswers: number
}

export const NO_COMMITS: Readonly<CommitCounts> = {
  frames: 0,
  shared: 0,
  forwarded: 0,
  chained: 0,
  refused: 0,
  calls: 0,
  retriedCalls: 0,
  storedAnswers: 0,
}

type Step = { readonly shard: ByteString; readonly args: readonly ByteString[] }

export class CommitWatch {
  readonly counts: CommitCounts = { ...NO_COMMITS }
  /** Called when a queue has submitted a chained command to the group. */
  onChained: (group: GroupId) => void = () => {}
  readonly #restores: (() => void)[] = []
  /** The furthest that each frame of procedure calls has come, by the ID of its receipt. */
  readonly #callFrames = new Map<string, 'submitted' | 'retried' | 'stored'>()

  constructor() {
    this.#observe(CommitQueues.prototype, 'submit', (queues, [frame], reply) => {
      const { members, shards } = frame
      if (frame.kind === 'calls') void this.#onCalls(frame, reply)
      this.counts.frames += 1
      this.counts.shared += Number(members.length > 1)
      this.counts.forwarded += Number(shards[0] !== undefined && queues.forwards(shards[0].shard))
    })
    this.#observe(ProcedureFrames.prototype, 'add', (_frames, _call, answer) => {
      void Promise.allSettled([answer]).then(
        ([end]) => (this.counts.calls += Number(end.status === 'fulfilled')),
      )
    })
    this.#observe(ShardRouter.prototype, 'ask', (router, [shard, args], reply) =>
      this.#onCommand(router, [{ shard, args }], () => reply.then(isAccepted)),
    )
    this.#observe(ShardRouter.prototype, 'send', (router, [, command], reply) =>
      this.#onCommand(router, (command.kind === 'transaction' && command.atomic?.shards) || [], () =>
        reply.then((sent) => sent.kind !== 'reply' || outcomeOfReply(sent.reply)?.kind !== 'shardRefused'),
      ),
    )
  }

  stop(): void {
    for (const restore of this.#restores.splice(0)) restore()
  }

  async #onCalls({ members, shards }: Frame, reply: Promise<FrameReply>): Promise<void> {
    const [id, count] = [shards[0]?.receipts[0]?.id ?? '', members[0]?.batch?.calls.length ?? 0]
    const markRetried = (): void => {
      if (this.#callFrames.get(id) !== 'submitted') return
      this.#callFrames.set(id, 'retried')
      this.counts.retriedCalls += count
    }
    markRetried()
    this.#callFrames.getOrInsert(id, 'submitted')
    const [end] = await Promise.allSettled([reply])
    if (end.status === 'rejected' || end.value.kind !== 'repeated' || this.#callFrames.get(id) === 'stored')
      return
    // One submission can pass the frame to several leaders in turn.
    markRetried()
    this.#callFrames.set(id, 'stored')
    this.counts.storedAnswers += count
  }

  #onCommand(router: ShardRouter, steps: readonly Step[], isApplied: () => Promise<boolean>): void {
    const chained = steps.find(
      ({ args }) => args[0] === ShardStep.guardedWrite && args[2]?.includes('"follows":'),
    )
    if (chained === undefined) return
    this.counts.chained += 1
    // The queue handles a command that fails without a reply, which is no refusal.
    void Promise.allSettled([isApplied()]).then(([end]) => {
      if (end.status === 'fulfilled' && !end.value) this.counts.refused += 1
    })
    const group = router.groupOf(chained.shard)
    if (group !== null) this.onChained(group)
  }

  #observe<Name extends string, Owner extends Record<Name, (...args: never[]) => unknown>>(
    prototype: Owner,
    name: Name,
    onCall: (owner: Owner, args: Parameters<Owner[Name]>, result: ReturnType<Owner[Name]>) => void,
  ): void {
    const original = prototype[name]
    prototype[name] = function (this: Owner, ...args: Parameters<Owner[Name]>) {
      const result = original.apply(this, args) as ReturnType<Owner[Name]>
      onCall(this, args, result)
      return result
    } as Owner[Name]
    this.#restores.push(() => (prototype[name] = original))
  }
}

export function describeCommits(counts: CommitCounts): string {
  const { frames, shared, forwarded, chained, refused, calls, retriedCalls, storedAnswers } = counts
  return [
    `${frames} frames (${shared} of several members, ${forwarded} forwarded)`,
    `${chained} chained commands (${refused} refused)`,
    `${calls} procedure calls (${retriedCalls} retried, ${storedAnswers} answered from a receipt)`,
  ].join(', ')
}
