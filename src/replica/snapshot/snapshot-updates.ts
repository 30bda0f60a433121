/**
 * Brings a transferred snapshot up to date with the records that changed meanwhile. The log retains only a bounded number of bytes,
 * so under steady writes a large snapshot would be obsolete on arrival, and so would every later one.
 *
 * Failure model: if the changed keys are unknown, the snapshot is offered as it is. The final digest covers the updates.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import type { Found } from '../../base/machine.ts'
import type { EngineSnapshot } from '../../env/engine.ts'
import { ChangedRecords } from '../state/changed-records.ts'
import { encodeApplied } from '../state/engine-records.ts'
import { FrozenState } from '../state/frozen-state.ts'
import type { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'

const KEY_BYTES_MAX = 8 * 1024 * 1024
const ROUNDS_MAX = 16
const UPDATE_RECORDS = 1_024
const UPDATE_BYTES = 256 * 1024

/** The leader's log. */
export type LogTail = {
  /** Whether a replica at this index can catch up from the log. */
  readonly reaches: (index: LogIndex) => boolean
  /** The transfer now needs only the entries after this index. */
  readonly retainAfter: (index: LogIndex) => void
}

export type SentState = { readonly index: LogIndex; readonly digest: ByteString }
/** Resolves to false if the transfer has failed. */
type SendUpdate = (applied: ByteString, records: readonly Found[], bytes: number) => Promise<boolean>

export class SnapshotUpdates {
  /** The changes since the first engine snapshot have been taken, so the transfer cannot resume from it. */
  hasAdvanced = false
  readonly #store: StateStore
  readonly #log: LogTail
  /** Has every write that the last engine snapshot lacks. */
  #changed: ChangedRecords | null = null

  constructor(store: StateStore, log: LogTail) {
    this.#store = store
    this.#log = log
  }

  /**
   * Takes an engine snapshot. `keys` covers its differences from the previous one, or is null if they are unknown. The two trackers
   * overlap, because the snapshot may or may not contain the writes that are applied while it is taken.
   */
  async snapshot(): Promise<{ readonly view: EngineSnapshot; readonly keys: readonly ByteString[] | null }> {
    const previous = this.#changed
    this.#changed = new ChangedRecords(this.#store, () => true, KEY_BYTES_MAX)
    try {
      const view = await this.#store.snapshotOfWatched()
      return { view, keys: previous?.take() ?? null }
    } finally {
      previous?.stop()
    }
  }

  /** Sends rounds of changes until the log reaches the receiver's state. Returns that state, or null if the transfer has failed. */
  async catchUp(first: SentState, send: SendUpdate): Promise<SentState | null> {
    let sent = first
    for (let round = 0; round < ROUNDS_MAX && !this.#log.reaches(sent.index); round++) {
      this.hasAdvanced = true
      const { view, keys } = await this.snapshot()
      const state = await FrozenState.open(view)
      try {
        if (keys === null || keys.length === 0) break
        sent = { index: state.applied.position.index, digest: (await StoredHash.read(view)).digest() }
        this.#log.retainAfter(sent.index)
        if (!(await sendRecords(state, keys, send))) return null
      } finally {
        await state.close()
      }
    }
    return sent
  }

  stop(): void {
    this.#changed?.stop()
  }
}

async function sendRecords(
  state: FrozenState,
  keys: readonly ByteString[],
  send: SendUpdate,
): Promise<boolean> {
  const applied = encodeApplied(state.applied)
  for (let at = 0, firstReads = 1; at < keys.length; ) {
    const records = await state.values(keys.slice(at, at + UPDATE_RECORDS), {
      firstReads,
      bytesMax: UPDATE_BYTES,
    })
    const bytes = records.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0)
    if (!(await send(applied, records, bytes))) return false
    at += records.length
    firstReads = Math.ceil((records.length * UPDATE_BYTES) / bytes)
  }
  return true
}
