/**
 * Runs the reads of a batch (docs/internals/design/collections/transactions.md#batches-of-reads). They share one ReadIndex for the catalog and
 * one for each shard.
 *
 * Failure model: a batch waits for no load, peer, memory or long scan. A read that would need one rejects, as does one that fails
 * or is denied. Its client then sends it alone, so a batch neither reports nor audits an error.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { UNLEASED_BYTES_MAX } from '../../../base/memory-plan.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { TrackedCall } from '../../activity/tracked-call.ts'
import type { ProgramTarget } from '../shard-reader.ts'
import type { ExecutorRequest, ViewReply, ViewRequest } from '../view-messages.ts'
import { isAuthorized } from './authorize.ts'
import { type Action, type Call, findCollection, type OfCollection } from './call.ts'

/** `position` is that in the batch. `methods` are those whose privileges the read needs. */
export type BriefRead = <Result>(
  position: number,
  methods: readonly string[],
  target: OfCollection,
  action: Action<Collection, Result>,
) => Promise<Result>

const NOT_BRIEF = new Error('the read must be sent alone')
/** Bounds the time for which a group without a quorum delays the reads of other groups. */
const TIMEOUT_MS = 500

/** Null after a timeout, or if the catalog has changed. Stores the accounting of each read in `reads`. */
export function runBriefReads<Results>(
  outer: Call,
  reader: Call['reader'],
  work: (read: BriefRead) => Promise<Results>,
  reads: TrackedCall[],
): Promise<Results | null> {
  const { known } = outer.catalog
  const call: Call = { ...outer, reader: new BriefReader(reader), signal: undefined, detectsNewFields: true }
  const caller = { principal: call.principal, origin: call.origin }
  const startedMs = call.clock.monotonicMs()
  const read: BriefRead = (position, methods, target, action) => {
    for (const method of methods) if (!isAuthorized(call, method, target, known)) throw NOT_BRIEF
    const collection = findCollection(known, call, target)
    const tracked = new TrackedCall(0, methods[0] as string, caller, collection, startedMs)
    reads[position] = tracked
    return action({ ...call, tracked }, collection)
  }
  return new Promise((resolve, reject) => {
    const timer = outer.clock.setTimer(TIMEOUT_MS, () => resolve(null))
    void Promise.all([outer.catalog.read(), work(read)])
      .then(([current, results]) => resolve(current.version === known.version ? results : null), reject)
      .then(() => timer.cancel())
  })
}

type Reader = Call['reader']

class BriefReader implements Reader {
  readonly #reader: Reader
  readonly #sequences = new Map<ByteString, Promise<number>>()

  constructor(reader: Reader) {
    this.#reader = reader
  }

  nextSequence(shard: ByteString): Promise<number> {
    const sequence = this.#sequences.get(shard) ?? this.#reader.nextSequence(shard)
    this.#sequences.set(shard, sequence)
    return sequence
  }

  async ask(shard: ByteString, request: ViewRequest): Promise<ViewReply> {
    return served(await this.#reader.askAt(shard, brief(request), await this.nextSequence(shard)))
  }

  run(request: ExecutorRequest, targets: readonly ProgramTarget[]): Promise<ViewReply | null> {
    return this.#reader.run(brief(request), targets).then((reply) => reply && served(reply))
  }

  /** Only a program that the views have not run reads so. */
  askAt(): never {
    throw NOT_BRIEF
  }

  countDeleted(): never {
    return assert.fail('a read deletes no rows')
  }
}

/** Each request is built for one read, so it needs no copy. */
function brief<Request extends ViewRequest>(request: Request): Request {
  const limits: { isBrief?: true; resultBytesMax?: number } = request
  limits.isBrief = true
  limits.resultBytesMax = UNLEASED_BYTES_MAX
  return request
}

function served(reply: ViewReply): ViewReply {
  if (reply.kind === 'declined' || reply.kind === 'needsMemory') throw NOT_BRIEF
  return reply
}
