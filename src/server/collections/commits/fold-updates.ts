/**
 * Updates of one row run one after another, so a busy row would cost one WAL sync for each. The gateway therefore
 * applies the updates that have queued for a row in a single write. Upserts of one row with `update` count as updates.
 *
 * Failure model: the shard applies all of them with their receipts, or none. If it refuses, each runs on its own.
 */

import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Effect, ProgramMember } from '../../../collections/executor/program.ts'
import type { HybridTime } from '../../../collections/hybrid-time.ts'
import type { RequestTag } from '../../../collections/shard/request-receipts.ts'
import { blockBytes } from '../../../collections/values/row-block.ts'
import type { Footprint } from '../conflict-loop.ts'
import type { Call } from '../service/call.ts'
import type { RowPlan } from '../statements/row-plan.ts'
import { runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { formatNote, noteOf } from './notes.ts'

const UPDATES_MAX = 64
/** Bounds the memory of the returned rows, which their receipts copy. */
const RETURNED_BYTES_MAX = 32 * 1024

/** An insert, upsert, update or delete outside a commit. */
export type SingleWrite = {
  readonly call: Call
  readonly collection: Collection
  readonly plan: RowPlan
  readonly tag: RequestTag | null
}
export type AppliedEffect = Effect & { readonly time: HybridTime }

type Apply = (write: SingleWrite) => Promise<readonly AppliedEffect[]>
type Queued = SingleWrite & PromiseWithResolvers<readonly AppliedEffect[]>

/** For each gateway and row, the last group of updates that has not started. */
const waiting = new WeakMap<Call['writer'], Map<string, Queued[]>>()

/** Runs the write after the gateway's earlier read-modify-writes of its rows. */
export function queueWrite(write: SingleWrite, apply: Apply): Promise<readonly AppliedEffect[]> {
  const {
    call,
    plan: { footprint, selects },
  } = write
  if (footprint === null) return apply(write)
  if (selects === 'oneKey') return joinGroup(write, footprint, apply)
  return call.writer.conflicts.admit([footprint], () => apply(write))
}

function joinGroup(
  write: SingleWrite,
  footprint: Footprint,
  apply: Apply,
): Promise<readonly AppliedEffect[]> {
  const {
    call: { writer },
    collection,
    tag,
  } = write
  const groups = waiting.get(writer) ?? new Map<string, Queued[]>()
  waiting.set(writer, groups)
  // An upsert names its row by a hash, which a row of another shard may share.
  const name = `${collection.id} ${collection.nextFieldId} ${write.plan.shards[0]} ${footprint.rows[0]}`
  const last = groups.get(name) ?? []
  const isRetry = tag !== null && last.some((other) => other.tag?.id === tag.id)
  const group = isRetry || last.length >= UPDATES_MAX ? [] : last
  const queued = Object.assign(Promise.withResolvers<readonly AppliedEffect[]>(), write)
  groups.set(name, group)
  if (group.push(queued) === 1)
    writer.conflicts
      .admit([footprint], async () => {
        if (groups.get(name) === group) groups.delete(name)
        if (group.length > 1 && (await applyTogether(group))) return
        for (const one of group) await apply(one).then(one.resolve, one.reject)
      })
      .catch((error: unknown) => {
        for (const { reject } of group) reject(error)
      })
  return queued.promise
}

async function applyTogether(group: readonly Queued[]): Promise<boolean> {
  // An update that fails reports its error when it runs on its own.
  const [planned] = await Promise.allSettled([planTogether(group)])
  if (planned.status === 'rejected' || planned.value === null) return false
  const { write, effects } = planned.value
  const outcome = await (group[0] as Queued).call.writer.propose(write)
  if (outcome.kind !== 'applied') return false
  for (const [at, effect] of effects.entries()) group[at]?.resolve([{ time: outcome.time, ...effect }])
  return true
}

async function planTogether(
  group: readonly SingleWrite[],
): Promise<{ readonly write: ShardWrite; readonly effects: readonly Effect[] } | null> {
  const [first] = group as [SingleWrite]
  // The first call's ReadIndex round may have preceded the other calls. That is safe, because the shard checks all reads of the group.
  const attempts = new ShardAttempts()
  const attempt = attempts.on(first.call, first.collection, first.plan.shards[0] as number)
  const members: ProgramMember[] = []
  for (const { call, plan } of group) {
    call.signal?.throwIfAborted()
    const operation = plan.operationIn(attempt)
    const operations = [operation instanceof Promise ? await operation : operation]
    members.push({ statements: [{ operations }], isAborted: false })
  }
  const { conclusion, shards } = await runStatements(
    attempts.all,
    attempts.link({ goal: 'group', watches: 'all', members }),
  )
  if (conclusion.kind !== 'done') return null
  const effects = conclusion.effects.flat()
  if (effects.some(({ rows }) => rows !== undefined && blockBytes(rows) > RETURNED_BYTES_MAX)) return null
  const requests = group.flatMap(({ tag }, at) => {
    const effect = effects[at] as Effect
    const note = tag && noteOf(attempt.table.schema, effect)
    return tag === null ? [] : { result: effect.result, note: note === null ? '' : formatNote(note), ...tag }
  })
  const write = await attempts.toWrite(shards)
  return write && { write: { ...write, guards: { ...write.guards, requests } }, effects }
}
