/**
 * The steps of a slot move (docs/internals/formats/moving-slots.md, "The steps"), except the import of
 * records, which is in import-records.ts.
 */

import assert from 'node:assert/strict'
import { isBucketSlot } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { SLOT_COUNT } from '../../../base/ids.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import { unreachable } from '../../../base/unreachable.ts'
import type { KeyCounts } from '../keyspace/key-counts.ts'
import { moveProgressRange, SLOTS_RESUMED_KEY, u64Bytes, VERSION_COUNTER_KEY } from '../record-keys.ts'
import type { Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'
import { importRecords } from './import-records.ts'
import { moveFloor, NOTHING_YET, progressOf, writeMoveFloor, writeProgress } from './move-progress.ts'
import {
  changeSlots,
  formatSlots,
  NO_PEER,
  rangeOfMove,
  type Scope,
  type SlotRange,
  scopeForMove,
} from './scope.ts'
import {
  type BeginMove,
  type CompareSlots,
  Refusal,
  type SlotCommand,
  type TakeOverSlots,
} from './slot-command.ts'

const HASH_BYTES = 8
/** The most move records that one step deletes. The next step deletes more. */
const FORGET_BATCH_MAX = 256
const SERVING = { state: 'serving', move: 0, peer: NO_PEER } as const

/** Returns undefined if a record that it needs is not in memory. */
export function takeStep(transaction: KvTransaction, command: SlotCommand): Reply | undefined {
  switch (command.kind) {
    case 'receiveSlots':
      return receive(transaction, command)
    case 'sendSlots':
      return send(transaction, command)
    case 'freezeSlots':
      return freeze(transaction, command.move)
    case 'releaseSlots':
      return release(transaction, command.move, command.counts)
    case 'abandonSlots':
      return abandon(transaction, command.move)
    case 'forgetMoves':
      return forget(transaction, command.move)
    case 'compareSlots':
      return compare(transaction, command)
    case 'takeOverSlots':
      return takeOver(transaction, command)
    case 'importRecords':
      return importRecords(transaction, command)
    default:
      return unreachable(command)
  }
}

function receive(transaction: KvTransaction, command: BeginMove): Reply | undefined {
  const { move, first, last, peer } = command
  const [progress, floor] = [progressOf(transaction, move), moveFloor(transaction)]
  if (progress === undefined || floor === undefined) return undefined
  if (progress !== null) return progress.state === 'given up' ? Refusal.wrongState : 'ok'
  const scope = scopeForMove(transaction.scope, first, command.founded)
  const isFree = scope.ranges.every((range) => range.last < first || range.first > last)
  // A stalled leader that missed the end of the move must not restart it.
  if (move < floor || !isFree) return Refusal.wrongState
  transaction.changeScope(changeSlots(scope.ranges, first, last, { state: 'receiving', move, peer }))
  writeProgress(transaction, move, NOTHING_YET)
  return 'ok'
}

/**
 * Returns the state of the slots, or `gone` if this move has handed them over and their records are removed.
 */
function send(transaction: KvTransaction, command: BeginMove): Reply | undefined {
  const { move, first, last, peer } = command
  const [progress, floor] = [progressOf(transaction, move), moveFloor(transaction)]
  if (progress === undefined || floor === undefined) return undefined
  const scope = scopeForMove(transaction.scope, first, command.founded)
  const known = rangeOfMove(scope, move)
  if (known !== null) return known.state
  if (progress?.state === 'taken') return 'gone'
  const own = scope.ranges.find((range) => range.first <= first && range.last >= last)
  // A stalled leader that missed the end of the move must not restart it.
  if (progress !== null || move < floor || own?.state !== 'serving') return Refusal.wrongState
  transaction.changeScope(changeSlots(scope.ranges, first, last, { state: 'sending', move, peer }))
  return 'sending'
}

function freeze(transaction: KvTransaction, move: number): Reply {
  const [scope, range] = rangeHere(transaction, move)
  if (scope === null || range === null) return Refusal.wrongState
  if (range.state !== 'sending') return range.state
  transaction.changeScope(become(scope, range, { ...range, state: 'frozen' }))
  return 'frozen'
}

function release(transaction: KvTransaction, move: number, counts: KeyCounts): Reply {
  const [scope, range] = rangeHere(transaction, move)
  if (scope === null || range === null) return 'gone'
  if (range.state === 'leaving') return 'leaving'
  if (range.state !== 'frozen') return Refusal.wrongState
  transaction.adjustCounts(counts, -1)
  transaction.changeScope(become(scope, range, { ...range, state: 'leaving' }))
  writeProgress(transaction, move, { ...NOTHING_YET, state: 'taken' })
  return 'leaving'
}

/** Aborts a move. The target must do so first; only then may the source serve the slots again. */
function abandon(transaction: KvTransaction, move: number): Reply | undefined {
  const progress = progressOf(transaction, move)
  if (progress === undefined) return undefined
  if (progress?.state === 'taken') return Refusal.wrongState
  const [scope, range] = rangeHere(transaction, move)
  if (scope !== null && range?.state === 'receiving')
    transaction.changeScope(become(scope, range, { ...range, state: 'leaving' }))
  if (scope !== null && (range?.state === 'sending' || range?.state === 'frozen'))
    serve(transaction, scope, range)
  // Record this even for an unknown move, because one of its steps may still be in flight.
  writeProgress(transaction, move, { ...NOTHING_YET, state: 'given up' })
  return 'ok'
}

/**
 * Deletes the records of moves below `floor`, whose outcomes all parties know. The stored floor then marks those moves as
 * finished.
 */
function forget(transaction: KvTransaction, floor: number): Reply | undefined {
  const known = moveFloor(transaction)
  const found = transaction.whole(moveProgressRange(floor, FORGET_BATCH_MAX))
  if (known === undefined || found === undefined) return undefined
  if (floor > known) writeMoveFloor(transaction, floor)
  for (const { key, value } of found) transaction.write(META_PARTITION, key, null, value)
  return 'ok'
}

/** Begins a new copy attempt (epoch). Slots imported in an earlier epoch are kept if their hashes match. */
function compare(transaction: KvTransaction, { move, epoch, hashes }: CompareSlots): Reply | undefined {
  const progress = progressOf(transaction, move)
  if (progress === undefined) return undefined
  const [, range] = rangeHere(transaction, move)
  if (range?.state !== 'receiving' || progress === null) return Refusal.wrongState
  if (!isHashForEach(range, hashes)) return Refusal.wrongState
  const isRepeated = epoch === progress.epoch && progress.sequence === 0
  if (epoch <= progress.epoch && !isRepeated) return Refusal.wrongEpoch
  writeProgress(transaction, move, { ...progress, epoch, sequence: 0 })
  return ['differs', differences(transaction, range, hashes)]
}

function takeOver(transaction: KvTransaction, command: TakeOverSlots): Reply | undefined {
  const { move, epoch, hashes, timeMs, revision } = command
  const progress = progressOf(transaction, move)
  if (progress === undefined) return undefined
  if (progress?.state === 'taken') return ['taken', ...progress.counts]
  const [scope, range] = rangeHere(transaction, move)
  if (scope === null || range?.state !== 'receiving' || progress === null) return Refusal.wrongState
  if (!isHashForEach(range, hashes)) return Refusal.wrongState
  if (epoch !== progress.epoch) return Refusal.wrongEpoch
  const differing = differences(transaction, range, hashes)
  if (differing !== '') return ['differs', differing]
  const last = transaction.lastRevision()
  if (last === undefined) return undefined
  transaction.adjustCounts(progress.counts, 1)
  if (revision > last) transaction.write(META_PARTITION, VERSION_COUNTER_KEY, u64Bytes(revision))
  transaction.raiseTime(timeMs)
  serve(transaction, scope, range)
  writeProgress(transaction, move, { ...progress, state: 'taken' })
  return ['taken', ...progress.counts]
}

/** For key slots, also records the time, because redirected writes may still be in flight (session.ts). */
function serve(transaction: KvTransaction, scope: Scope, range: SlotRange): void {
  transaction.changeScope(become(scope, range, SERVING))
  if (range.first < SLOT_COUNT && transaction.machineVersion >= FEATURE_VERSIONS.pinnedKeySlots)
    transaction.write(META_PARTITION, SLOTS_RESUMED_KEY, u64Bytes(transaction.timeMs))
}

function rangeHere(transaction: KvTransaction, move: number): readonly [Scope | null, SlotRange | null] {
  const { scope } = transaction
  return [scope, scope === null ? null : rangeOfMove(scope, move)]
}

function become(
  { ranges }: Scope,
  { first, last }: SlotRange,
  next: Pick<SlotRange, 'state' | 'move' | 'peer'>,
): readonly SlotRange[] {
  const { state, move, peer } = next
  return changeSlots(ranges, first, last, { state, move, peer })
}

/**
 * Whether `hashes` holds one hash per slot. Hashes of the wrong length belong to another move, and are rejected instead of
 * failing an assertion, which would stop every replica.
 */
function isHashForEach({ first, last }: SlotRange, hashes: ByteString): boolean {
  return hashes.length === (last - first + 1) * HASH_BYTES
}

/** The slots whose hashes differ from `hashes`, as text; empty if none does. */
function differences(transaction: KvTransaction, { first, last }: SlotRange, hashes: ByteString): ByteString {
  // A bucket has only shard and session records, which the hashes of slots do not cover.
  if (isBucketSlot(first)) return ''
  const own = transaction.hashes(first, last + 1)
  assert(hashes.length === own.length, 'expected one hash per slot')
  const differing: (readonly [number, number])[] = []
  for (let slot = first, at = 0; slot <= last; slot++, at += HASH_BYTES) {
    if (own.slice(at, at + HASH_BYTES) !== hashes.slice(at, at + HASH_BYTES)) differing.push([slot, slot])
  }
  return formatSlots(differing)
}
