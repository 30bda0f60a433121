/**
 * Linearizable reads that are answered synchronously.
 *
 * This is possible when the leader is the only voter. Its current commit index is then a valid read index
 * without a heartbeat round (Raft thesis §6.4), and only has to be applied. One read index and one clock
 * reading serve all reads until the caller returns to the event loop, since nothing can change meanwhile.
 *
 * A read that is long, exceeds the copy limit or needs data from disk takes the normal path (reader.ts). Once immediate reads have
 * used their time slice of an event loop turn, all further reads in that turn take the normal path too, so that other events can run.
 */
import type { Machine, QueryContext } from '../../base/machine.ts'
import { type Clock, logicalNowMs } from '../../env/clock.ts'
import type { Raft } from '../../raft/raft.ts'
import { ExecutionView } from '../apply/execution.ts'
import type { CopyLimit } from '../memory/copy-limit.ts'
import type { StateStore } from '../state/state-store.ts'
import { nextSeed } from './read-seed.ts'

/** The time that immediate reads may use in one event loop turn. */
const SLICE_MS = 4
const READS_PER_CLOCK_READ = 64
/**
 * Each read extends the slice by this much, so that only expensive reads use it up. Deferring a lookup would free little of
 * the turn, because it must still be parsed and queued, and would raise its total cost.
 */
const READ_ALLOWANCE_MS = 0.008

export class ImmediateReads<Command, Reply> {
  readonly #raft: Raft
  readonly #machine: Machine<Command, Reply>
  readonly #store: StateStore
  readonly #clock: Clock
  readonly #view: ExecutionView
  readonly #copyLimit: CopyLimit
  #context = {
    timeMs: 0,
    seed: 0,
    machineVersion: 0,
    scope: '',
    clockMs: 0,
    clockOffsetMs: 0,
  } satisfies QueryContext
  #untilClockRead = READS_PER_CLOCK_READ
  /** Null until this turn has served enough reads to check the clock. */
  #sliceEndMs: number | null = null
  #isSliceOver = false
  readonly #endSlice = (): void => {
    this.#sliceEndMs = null
    this.#isSliceOver = false
  }

  constructor(
    raft: Raft,
    machine: Machine<Command, Reply>,
    store: StateStore,
    clock: Clock,
    copyLimit: CopyLimit,
  ) {
    this.#raft = raft
    this.#machine = machine
    this.#store = store
    this.#clock = clock
    this.#view = new ExecutionView(store)
    this.#copyLimit = copyLimit
    this.#view.copyLimit = copyLimit
  }

  /** Returns whether `read` may be called. The result holds until the caller returns to the event loop. */
  begin(): boolean {
    if (this.#isSliceOver) return false
    const index = this.#raft.soleReadIndex()
    const { applied, timeMs, scope } = this.#store
    if (index === null || applied.position.index < index) return false
    const { machineVersion } = applied
    const { seed } = this.#context
    const clockMs = logicalNowMs(this.#clock)
    const clockOffsetMs = this.#clock.logical?.offsetMs ?? 0
    this.#context = { timeMs, seed, machineVersion, scope, clockMs, clockOffsetMs }
    return true
  }

  /** The log index of the state that `read` sees. */
  get index(): number {
    return this.#store.applied.position.index
  }

  /** Returns undefined if the read must go through `Reader`. */
  read(command: Command): Reply | undefined {
    this.#untilClockRead -= 1
    if (this.#untilClockRead === 0) this.#readClock()
    if (this.#isSliceOver) return undefined
    this.#context.seed = nextSeed(this.#context.seed)
    this.#copyLimit.reset()
    try {
      const outcome = this.#machine.query(this.#view, command, this.#context)
      this.#copyLimit.charge()
      return outcome.kind === 'done' ? outcome.reply : undefined
    } catch {
      // Fall back to `Reader`, where the read throws again and the error is reported.
      return undefined
    }
  }

  #readClock(): void {
    this.#untilClockRead = READS_PER_CLOCK_READ
    const nowMs = this.#clock.monotonicMs()
    if (this.#sliceEndMs === null) {
      this.#sliceEndMs = nowMs + SLICE_MS
      this.#clock.endOfTurn(this.#endSlice)
    } else {
      this.#sliceEndMs += READS_PER_CLOCK_READ * READ_ALLOWANCE_MS
      this.#isSliceOver = nowMs >= this.#sliceEndMs
    }
  }
}
