/**
 * Finds out what the next commands will want from the engine, so that one trip fetches it for many.
 *
 * The commands are executed on the state as it is now, without the effects of those before them, and
 * what they would do is dropped: only the keys they name count. A guess that is wrong costs a trip
 * later and never changes a result, since the applier executes each command again in its turn.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { Done, Machine, Need } from '../base/machine.ts'
import { commandSeed } from './entry-payload.ts'
import type { ExecutionView } from './execution.ts'
import type { StateStore } from './state/state-store.ts'

/** Commands looked at per trip. */
const AHEAD_COMMANDS_MAX = 256
/** Keys named per trip: how many depends on how large the values of the last trips were (`nextKeysMax`). */
export const AHEAD_KEYS_MIN = 8
const AHEAD_KEYS_MAX = 512
/** What one trip should bring at most; values may be so large that a single one is more. */
const TRIP_BYTES_MAX = 4 * 1024 * 1024

/** More than an entry has commands: the product with an index is still exact. */
const PLACES_PER_ENTRY = 2 ** 20

/** The commands of an entry from the ordinal `from` on. */
export type Upcoming<Command> = {
  readonly index: number
  readonly payload: { readonly commands: readonly Command[]; readonly seed: number; readonly timeMs: number }
  readonly from: number
}

/** Commands remembered as needing nothing: a few trips' worth. */
const COMPLETE_MAX = 4 * AHEAD_COMMANDS_MAX

/**
 * Keys that memory does not hold; ranges are left to their command. `complete` collects the places of
 * commands that wanted nothing: the next trips pass them over.
 */
export function keysAhead<Command, Reply>(
  machine: Machine<Command, Reply>,
  store: StateStore,
  view: ExecutionView,
  upcoming: Iterable<Upcoming<Command>>,
  complete: Set<number>,
  keysMax: number,
): ReadonlySet<ByteString> {
  assert(keysMax >= 1 && keysMax <= AHEAD_KEYS_MAX)
  const keys = new Set<ByteString>()
  let commands = 0
  if (complete.size > COMPLETE_MAX) complete.clear()
  const { scope } = store
  const { machineVersion } = store.applied
  for (const { index, payload, from } of upcoming) {
    const timeMs = Math.max(payload.timeMs, store.timeMs)
    for (let ordinal = from; ordinal < payload.commands.length; ordinal++) {
      commands += 1
      if (commands > AHEAD_COMMANDS_MAX || keys.size >= keysMax) return keys
      const place = index * PLACES_PER_ENTRY + ordinal
      if (complete.has(place)) continue
      const context = { timeMs, seed: commandSeed(payload.seed, ordinal), machineVersion, scope }
      const command = payload.commands[ordinal] as Command
      // Of a large command only the first step runs.
      const steps = machine.executeInSteps?.(view, command, context) ?? null
      const outcome = steps === null ? machine.execute(view, command, context) : steps.next().value
      const wanted = outcome === null ? null : wantedBy(outcome, store, view)
      if (wanted === null) complete.add(place)
      else for (const key of wanted) keys.add(key)
    }
  }
  return keys
}

/** Null: nothing, neither keys nor ranges. */
function wantedBy(
  outcome: Done<unknown> | Need,
  store: StateStore,
  view: ExecutionView,
): readonly ByteString[] | null {
  if (outcome.kind === 'need') return outcome.keys
  const unknown = outcome.clearsData ? [] : store.unknownOldValues(outcome.writes, false, view.fetched)
  return unknown.length === 0 ? null : unknown
}

/** After a trip that brought `bytes`: twice as many keys next time, or, after too much, a quarter. */
export function nextKeysMax(keysMax: number, bytes: number): number {
  assert(bytes >= 0)
  return bytes > TRIP_BYTES_MAX ? fewerKeys(keysMax) : Math.min(AHEAD_KEYS_MAX, keysMax * 2)
}

/** A quarter: to look ahead costs as much as to execute, so what brings nothing is soon given up. */
export function fewerKeys(keysMax: number): number {
  return Math.max(1, keysMax >> 2)
}
