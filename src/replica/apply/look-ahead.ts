/**
 * Predicts the keys that the next commands will read from the engine, so that one fetch serves many commands.
 *
 * The commands run speculatively on the current state, without the effects of earlier ones. Their writes are discarded,
 * and only their keys are collected. A wrong prediction costs another fetch but never changes a result, because the
 * applier executes each command again.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { Done, Machine, Need } from '../../base/machine.ts'
import { commandSeed } from '../log/entry-payload.ts'
import { hashOf } from '../state/location-index.ts'
import type { StateStore } from '../state/state-store.ts'
import type { ExecutionView } from './execution.ts'
import type { EntryStamp } from './preparation.ts'

/** The limit on commands examined per fetch. */
const AHEAD_COMMANDS_MAX = 256
/** Bounds on the keys per fetch. The limit adapts to the size of recently fetched values (`nextKeysMax`). */
export const AHEAD_KEYS_MIN = 8
const AHEAD_KEYS_MAX = 512
/** The target size limit of one fetch. A single large value can exceed it. */
const IO_BATCH_BYTES_MAX = 4 * 1024 * 1024

/**
 * The multiplier that packs a log index and a command's ordinal into one number. It exceeds the number of commands in an
 * entry, and its product with a log index is still a safe integer.
 */
const PLACES_PER_ENTRY = 2 ** 20

/** The commands of an entry, starting at ordinal `from`. */
export type Upcoming<Command> = {
  readonly index: number
  readonly payload: EntryStamp & { readonly commands: readonly Command[] }
  readonly from: number
}

/** The limit on commands remembered as needing no data: enough for a few fetches. */
const COMPLETE_MAX = 4 * AHEAD_COMMANDS_MAX
/** The limit on prefetched keys that are remembered to detect waste. Several fetches may precede a key's command. */
const PREFETCHED_KEYS_MAX = 2_048

/** `mayGrow`: a higher key limit would save fetches. */
type Fetch = { readonly keys: readonly ByteString[]; readonly mayGrow: boolean }

/** Adapts the key limit of an applier's fetches. */
export class LookAhead {
  #keysMax = AHEAD_KEYS_MIN
  /** The hashes of the keys that recent fetches prefetched for later commands. The keys themselves can be large. */
  readonly #prefetched = new Set<number>()
  readonly #complete = new Set<number>()

  /** Adds the keys that later commands need, so that one fetch serves them too. `predict` calls `keysAhead`. */
  plan(
    needed: readonly ByteString[],
    predict: (complete: Set<number>, keysMax: number) => ReadonlySet<ByteString>,
  ): Fetch {
    // A prefetched key was gone by the time its command ran, usually because a flush invalidated it.
    const wasPrefetchWasted = needed.some((key) => this.#prefetched.has(hashOf(key)))
    if (wasPrefetchWasted) {
      this.#keysMax = fewerKeys(this.#keysMax)
      this.#complete.clear()
    }
    const ahead = predict(this.#complete, this.#keysMax)
    if (this.#prefetched.size > PREFETCHED_KEYS_MAX) this.#prefetched.clear()
    for (const key of ahead) this.#prefetched.add(hashOf(key))
    return {
      keys: ahead.size === 0 ? needed : [...new Set([...needed, ...ahead])],
      mayGrow: !wasPrefetchWasted && needed.length > 0 && ahead.size >= this.#keysMax,
    }
  }

  onFetched({ mayGrow }: Fetch, bytes: number): void {
    const keysMax = nextKeysMax(this.#keysMax, bytes)
    if (mayGrow || keysMax < this.#keysMax) this.#keysMax = keysMax
  }
}

/**
 * Returns the needed keys that are not in memory; ranges are not prefetched. `complete` collects the positions of
 * commands that needed nothing, which later calls skip.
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
      const context = {
        timeMs,
        seed: commandSeed(payload.seed, ordinal),
        machineVersion,
        scope,
        memoryBytesMax: payload.memoryBytesMax,
        clockOffsetMs: payload.clockOffsetMs,
      }
      const command = payload.commands[ordinal] as Command
      // Only the first step of a large command runs.
      const steps = machine.executeInSteps?.(view, command, context) ?? null
      const outcome = steps === null ? machine.execute(view, command, context) : steps.next().value
      const wanted = outcome === null ? null : wantedBy(outcome, store, view)
      if (wanted === null) complete.add(place)
      else for (const key of wanted) keys.add(key)
    }
  }
  return keys
}

/** Returns null if the command needs neither keys nor ranges. */
function wantedBy(
  outcome: Done<unknown> | Need,
  store: StateStore,
  view: ExecutionView,
): readonly ByteString[] | null {
  if (outcome.kind === 'need') return outcome.keys
  const unknown = outcome.clearsData ? [] : store.unknownOldValues(outcome.writes, false, view.fetched)
  return unknown.length === 0 ? null : unknown
}

/** The key limit after a fetch of `bytes`: doubled, or quartered if the fetch was too large. */
export function nextKeysMax(keysMax: number, bytes: number): number {
  assert(bytes >= 0)
  return bytes > IO_BATCH_BYTES_MAX ? fewerKeys(keysMax) : Math.min(AHEAD_KEYS_MAX, keysMax * 2)
}

/** Quarters the limit. Look-ahead costs as much as execution, so it backs off quickly when it does not help. */
function fewerKeys(keysMax: number): number {
  return Math.max(1, keysMax >> 2)
}
