/**
 * Applies the updates that queue for one row in a single write, so that a busy row does not cost one WAL sync for each.
 *
 * Failure model: the shard applies all of them with their receipts, or none. If it refuses, each runs on its own.
 */
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import type { Footprint } from '../conflict-loop.ts'
import type { ShardWrite } from '../write-batcher.ts'
import type { Call } from './call.ts'
import { type Applied, type Effect, formatNote, noteOf, type Write } from './mutation.ts'
import { ShardDraft } from './shard-draft.ts'
import { requireUnique } from './unique-rows.ts'

const UPDATES_MAX = 64
/** The draft keeps every version of the row. */
const ROW_BYTES_MAX = 32 * 1024

type Apply = (write: Write) => Promise<readonly Applied[]>
type Queued = Write & PromiseWithResolvers<readonly Applied[]>

/** For each gateway and row, the last group of updates that has not started. */
const waiting = new WeakMap<Call['writer'], Map<string, Queued[]>>()

/** Runs the write after the gateway's earlier read-modify-writes of its rows. */
export function queueWrite(write: Write, apply: Apply): Promise<readonly Applied[]> {
  const {
    call,
    mutation: { footprint, updatesOneRow },
  } = write
  if (footprint === null) return apply(write)
  if (updatesOneRow && call.clusterVersion() >= FEATURE_VERSIONS.transactions)
    return joinGroup(write, footprint, apply)
  return call.writer.conflicts.admit([footprint], () => apply(write))
}

function joinGroup(write: Write, footprint: Footprint, apply: Apply): Promise<readonly Applied[]> {
  const {
    call: { writer },
    collection,
    tag,
  } = write
  const groups = waiting.get(writer) ?? new Map<string, Queued[]>()
  waiting.set(writer, groups)
  const name = `${collection.id} ${collection.nextFieldId} ${footprint.rows[0]}`
  const last = groups.get(name) ?? []
  const isRetry = tag !== null && last.some((other) => other.tag?.id === tag.id)
  const group = isRetry || last.length >= UPDATES_MAX ? [] : last
  const queued = Object.assign(Promise.withResolvers<readonly Applied[]>(), write)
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
  const [planned] = await Promise.allSettled([plan(group)])
  if (planned.status === 'rejected' || planned.value === null) return false
  const { write, effects } = planned.value
  const outcome = await (group[0] as Queued).call.writer.propose(write)
  if (outcome.kind !== 'applied') return false
  for (const [at, effect] of effects.entries()) group[at]?.resolve([{ time: outcome.time, ...effect }])
  return true
}

async function plan(
  group: readonly Write[],
): Promise<{ readonly write: ShardWrite; readonly effects: readonly Effect[] } | null> {
  const [first] = group as [Write]
  const draft = new ShardDraft(first.call, first.collection, first.mutation.shards[0] as number, true)
  const effects: Effect[] = []
  for (const { call, mutation } of group) {
    call.signal?.throwIfAborted()
    const { change, assigned, effect } = await mutation.plan(draft)
    if (rowsBytes(change.rows) > ROW_BYTES_MAX) return null
    draft.stage(change, assigned)
    await requireUnique(draft)
    effects.push(effect)
  }
  const requests = group.flatMap(({ tag }, at) => {
    const effect = effects[at] as Effect
    const note = tag && noteOf(effect)
    return tag === null ? [] : { result: effect.result, note: note === null ? '' : formatNote(note), ...tag }
  })
  const write = await draft.toWrite()
  return write && { write: { ...write, guards: { ...write.guards, requests } }, effects }
}
