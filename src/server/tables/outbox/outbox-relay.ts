/**
 * Moves outbox messages from buckets to queues (docs/internals/design/tables/outbox.md). Each message must run
 * once and in order, although any number of nodes may relay it.
 *
 * A lane holds the messages from one bucket to one key slot. That slot stores a cursor, the sequence of the last
 * delivered message, and skips every message at or below it.
 *
 * Failure model: rejects with a `StorageError`. The messages then stay in their bucket.
 */

import assert from 'node:assert/strict'
import { showBytes } from '../../../base/display/show-bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import {
  carriedCommands,
  type Delivery,
  type JobCommand,
  type Lane,
  type Message,
  type OutboxStep,
} from '../../../state/keys/outbox/outbox-command.ts'
import { type ErrorReply, isError, type Reply } from '../../../state/keys/reply.ts'
import type { ShardRouter } from '../shards/shard-router.ts'

const PAGE_MESSAGES = 128

export type Listed = readonly (readonly [queueSlot: number, sequence: number, message: string])[]
type Checked = { readonly cursors: readonly number[]; readonly errors: readonly (ErrorReply | null)[] }

export class OutboxRelay {
  readonly #router: Pick<ShardRouter, 'askOutbox'>
  /** An unanswered check for each slot that has been slow. */
  readonly #probes = new Map<number, Promise<unknown>>()

  constructor(router: Pick<ShardRouter, 'askOutbox'>) {
    this.#router = router
  }

  /** Reads the cursors and checks the commands in one state of the slot. */
  async check(queueSlot: number, lanes: readonly Lane[], commands: readonly JobCommand[]): Promise<Checked> {
    const [cursors, errors] = await this.#ask<[number[], Checked['errors']]>(
      queueSlot,
      { kind: 'check', lanes, commands },
      false,
    )
    return { cursors, errors }
  }

  /** Waits until the slots that are known to be slow have answered again. Rejects if their group is unavailable. */
  awaitSlots(slots: readonly number[], { areSlow }: { readonly areSlow: boolean }): Promise<unknown> {
    const probe = (slot: number): Promise<unknown> =>
      this.check(slot, [], []).finally(() => this.#probes.delete(slot))
    const probes = this.#probes
    return Promise.all(
      slots.flatMap((slot) => (areSlow ? probes.getOrInsertComputed(slot, probe) : (probes.get(slot) ?? []))),
    )
  }

  readFence(lane: Lane): Promise<number> {
    return this.#ask(lane.bucket, { kind: 'readFence', lane }, false)
  }

  /**
   * Delivers the messages, after any earlier ones that their lanes still hold. Returns the replies of each message, or
   * null if another relay has delivered it and they were not kept.
   */
  async deliver(queueSlot: number, deliveries: readonly Delivery[]): Promise<(readonly Reply[] | null)[]> {
    const results = await this.#ask<(readonly Reply[] | number | null)[]>(
      queueSlot,
      { kind: 'deliver', deliveries },
      true,
    )
    return Promise.all(
      results.map(async (result, at) => {
        if (typeof result !== 'number') return result
        const delivery = deliveries[at] as Delivery
        const { bucket, previous } = delivery
        await this.#catchUp({ bucket, queueSlot }, result, previous)
        const [replies = null] = await this.deliver(queueSlot, [{ ...delivery, previous: result }])
        return replies
      }),
    )
  }

  /** Delivers the stored messages up to the sequence `last`. The lane's cursor must have reached `cursor`. */
  async #catchUp(lane: Lane, cursor: number, last: number): Promise<void> {
    for await (const page of this.pages(lane, cursor, last)) await this.deliver(lane.queueSlot, page)
  }

  /** Reads the stored messages after the sequence `after`, up to `last`. */
  async *pages(lane: Lane, after: number, last: number): AsyncGenerator<readonly Delivery[]> {
    for (let previous = after; previous < last;) {
      const step = { kind: 'list', lane, after: previous, limit: PAGE_MESSAGES } as const
      const page: Delivery[] = []
      for (const [queueSlot, sequence, text] of await this.#ask<Listed>(lane.bucket, step, false)) {
        if (queueSlot !== lane.queueSlot || sequence > last) break
        assert(sequence > previous, 'a lane lists its messages in ascending order')
        page.push({ ...lane, sequence, previous, message: JSON.parse(text) as Message })
        previous = sequence
      }
      if (page.length === 0) return
      yield page
    }
  }

  /**
   * Deletes delivered messages. It deletes their stored replies first: a later sweep finds replies only through their
   * messages, so a crash in between would otherwise leak them.
   */
  async remove(lane: Lane, delivered: readonly Delivery[]): Promise<void> {
    const kept = delivered.filter(({ message }) => message.keepsReplies).map(({ sequence }) => sequence)
    if (kept.length > 0)
      await this.#ask(lane.queueSlot, { kind: 'forgetReplies', lane, sequences: kept }, true)
    await this.#ask(
      lane.bucket,
      { kind: 'remove', lane, sequences: delivered.map(({ sequence }) => sequence) },
      true,
    )
  }

  async #ask<Result>(slot: number, step: OutboxStep, isWrite: boolean): Promise<Result> {
    const reply = await this.#router.askOutbox({ kind: 'outbox', slot, step }, isWrite)
    if (!isError(reply)) return reply as Result
    const queues = [...new Set(carriedCommands(step).map(({ args }) => showBytes(args[1] ?? '')))]
    throw storageError('groupUnavailable', {
      message: `the outbox step '${step.kind}' failed for the queues [${queues.join(', ')}]: ${reply.text}`,
    })
  }
}
