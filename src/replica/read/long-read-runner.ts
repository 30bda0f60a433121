/**
 * Runs a group's reads that take longer than one event loop turn (`Walk` in base/machine.ts). Each reads its
 * own snapshot in pages, and yields between pages.
 *
 * Only a few run at a time, in arrival order. The rest wait, so that many clients scanning everything use no
 * more memory, and pin no more old engine data, than a few would.
 *
 * Failure model: an engine or state machine error fails only that read, and is passed to the callback to
 * classify. The caller answers cancelled reads immediately; their snapshots are closed when the pending
 * engine call returns.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import {
  type Done,
  type Found,
  type Machine,
  NEED_ROUNDS_MAX,
  type NeedTime,
  type QueryContext,
  type Walk,
  type WalkSource,
} from '../../base/machine.ts'
import { unreachable } from '../../base/unreachable.ts'
import { type Clock, clockOffsetOf, sleep } from '../../env/clock.ts'
import type { Responder } from '../common/outcome.ts'
import type { ReadLease, ReadMemory } from '../memory/read-memory.ts'
import type { FrozenState } from '../state/frozen-state.ts'
import type { StateStore } from '../state/state-store.ts'

/** The number of concurrent long reads. With two, one that takes minutes does not block all the others. */
export const WALKS_MAX = 2
/** The target size of a page, estimated from the previous page, and its record limit. */
const PAGE_BYTES = 256 * 1024
const PAGE_RECORDS_MAX = 512
const FIRST_PAGE_RECORDS = 64

export type LongRead<Command, Reply> = {
  readonly command: Command
  readonly responder: Responder<Reply>
  /** The read uses the local state, which may be stale: see `PendingRead.isPeek` in reader.ts. */
  readonly isPeek: boolean
  /**
   * The reader's clock when the read first started. It is fixed, so that the logical time that the read waits for does not
   * keep moving ahead.
   */
  readonly clockMs: number
  readonly seed: number
}

/** Advances the context's time to the reader's clock, if that is later. */
export function atReaderClock(context: QueryContext): QueryContext {
  return { ...context, timeMs: Math.max(context.timeMs, context.clockMs) }
}

export type LongReadCallbacks<Command, Reply> = {
  /** Called asynchronously, once for each read that was not cancelled. */
  readonly onEnd: (
    read: LongRead<Command, Reply>,
    end: Done<Reply> | NeedTime | { readonly kind: 'error'; readonly error: unknown },
  ) => void
}

type Outcome<Reply> = Done<Reply> | NeedTime

export class LongReadRunner<Command, Reply> {
  readonly #machine: Machine<Command, Reply>
  readonly #store: StateStore
  readonly #clock: Clock
  readonly #memory: ReadMemory
  readonly #callbacks: LongReadCallbacks<Command, Reply>
  #waiting: LongRead<Command, Reply>[] = []
  readonly #running = new Set<LongRead<Command, Reply>>()
  /** The number of reads with an open snapshot, including cancelled reads whose snapshots are not closed yet. */
  #open = 0

  constructor(
    machine: Machine<Command, Reply>,
    store: StateStore,
    clock: Clock,
    memory: ReadMemory,
    callbacks: LongReadCallbacks<Command, Reply>,
  ) {
    this.#machine = machine
    this.#store = store
    this.#clock = clock
    this.#memory = memory
    this.#callbacks = callbacks
  }

  add(read: LongRead<Command, Reply>): void {
    read.responder.begun?.()
    this.#waiting.push(read)
    this.#beginNext()
  }

  /** Cancels all reads and returns them for the caller to answer. */
  takeAll(): readonly LongRead<Command, Reply>[] {
    const all = [...this.#running, ...this.#waiting]
    this.#running.clear()
    this.#waiting = []
    return all
  }

  #beginNext(): void {
    while (this.#open < WALKS_MAX) {
      const read = this.#waiting.shift()
      if (read === undefined) return
      this.#open += 1
      this.#running.add(read)
      void this.#run(read)
    }
  }

  /** Never rejects. */
  async #run(read: LongRead<Command, Reply>): Promise<void> {
    const end = await this.#execute(read).catch((error: unknown) => ({ kind: 'error' as const, error }))
    this.#open -= 1
    assert(this.#open >= 0)
    // A read that is no longer in the set was cancelled and has been answered.
    if (this.#running.delete(read) && end !== null) this.#callbacks.onEnd(read, end)
    this.#beginNext()
  }

  /** Returns null if the read was cancelled. */
  async #execute(read: LongRead<Command, Reply>): Promise<Outcome<Reply> | null> {
    const state = await this.#store.freezeForRead()
    const lease = this.#memory.open(this.#machine.omitsValues?.(read.command))
    state.guard = lease.guard
    try {
      const walk = await this.#startQuery(state, read)
      return walk === null || walk.kind !== 'walk' ? walk : await this.#walk(state, walk, read, lease)
    } finally {
      lease.release()
      await state.close()
    }
  }

  async #startQuery(
    state: FrozenState,
    { command, isPeek, clockMs, seed }: LongRead<Command, Reply>,
  ): Promise<Outcome<Reply> | Walk<Reply>> {
    const { timeMs, machineVersion, scope } = state.applied
    const now = { timeMs, seed, machineVersion, scope, clockMs, clockOffsetMs: clockOffsetOf(this.#clock) }
    const context = isPeek ? atReaderClock(now) : now
    for (let round = 0; round < NEED_ROUNDS_MAX; round++) {
      const outcome = this.#machine.query(state, command, context)
      if (outcome.kind !== 'need') return outcome
      await state.fulfil(outcome.keys, outcome.ranges)
    }
    throw new Error(`the state machine fetched data more than ${NEED_ROUNDS_MAX} times for one query`)
  }

  async #walk(
    state: FrozenState,
    walk: Walk<Reply>,
    read: LongRead<Command, Reply>,
    lease: ReadLease,
  ): Promise<Outcome<Reply> | null> {
    const needTime = await this.#readPages(state, walk, read, lease)
    if (needTime !== null) return needTime
    for (;;) {
      if (!this.#running.has(read)) return null
      const reply = walk.finish()
      if (reply !== undefined) return { kind: 'done', reply, writes: [], clearsData: false }
      await sleep(this.#clock, 0)
    }
  }

  async #readPages(
    state: FrozenState,
    { source, take, heldBytes }: Walk<Reply>,
    read: LongRead<Command, Reply>,
    lease: ReadLease,
  ): Promise<NeedTime | null> {
    const pages = pagesOf(state, source)
    while (this.#running.has(read)) {
      const page = await pages.next()
      if (page.done === true) return null
      const needTime = take(page.value)
      if (needTime !== null) return needTime
      await lease.keep(heldBytes?.() ?? 0)
      // Yield to the event loop, even if the engine answers within the same turn.
      await sleep(this.#clock, 0)
    }
    return null
  }
}

async function* pagesOf(state: FrozenState, source: WalkSource): AsyncGenerator<readonly Found[], void> {
  switch (source.kind) {
    case 'range':
      return yield* pagesOfRange(state, source.from, source.to)
    case 'keys':
      return yield* pagesOfKeys(state, source.keys)
    case 'nothing':
      return
    default:
      unreachable(source)
  }
}

async function* pagesOfRange(
  state: FrozenState,
  begin: ByteString,
  end: ByteString,
): AsyncGenerator<readonly Found[], void> {
  let from = begin
  let limit = FIRST_PAGE_RECORDS
  for (;;) {
    const { records, isLast } = await state.page({ from, to: end, limit, bytesMax: PAGE_BYTES })
    yield records
    const last = records.at(-1)
    if (isLast || last === undefined) return
    from = `${last.key}\x00`
    limit = nextLimit(records)
  }
}

async function* pagesOfKeys(
  state: FrozenState,
  keys: Iterator<ByteString>,
): AsyncGenerator<readonly Found[], void> {
  let limit = FIRST_PAGE_RECORDS
  const wanted: ByteString[] = []
  for (;;) {
    while (wanted.length < limit) {
      const key = keys.next()
      if (key.done === true) break
      wanted.push(key.value)
    }
    if (wanted.length === 0) return
    const page = await state.values(wanted)
    yield page
    wanted.splice(0, page.length)
    limit = nextLimit(page)
  }
}

function nextLimit(page: readonly Found[]): number {
  const bytes = page.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0)
  return Math.min(PAGE_RECORDS_MAX, Math.max(1, Math.floor((PAGE_BYTES * page.length) / bytes)))
}
