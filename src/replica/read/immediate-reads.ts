/**
 * Linearizable reads that are answered inside the call that asks for them.
 *
 * They can be where the leader is the only voter: its commit index of this moment is granted without a round
 * (Raft thesis §6.4), so that all that is left to ask is whether it is applied. One such grant, and one look at
 * the clock, serve all reads until the caller returns to the event loop: nothing else happens meanwhile.
 *
 * A read that memory can't answer, or that takes long, goes the way of all others (reader.ts). So do all when
 * those of this turn have taken `SLICE_MS`: other events get their turn.
 */
import type { Machine, QueryContext } from '../../base/machine.ts'
import type { Clock } from '../../env/clock.ts'
import type { Raft } from '../../raft/raft.ts'
import { ExecutionView } from '../execution.ts'
import type { StateStore } from '../state/state-store.ts'
import { nextSeed } from './read-seed.ts'

/** Main-loop time that they may take in one turn. */
const SLICE_MS = 4
const READS_PER_CLOCK_READ = 64

export class ImmediateReads<Command, Reply> {
  readonly #raft: Raft
  readonly #machine: Machine<Command, Reply>
  readonly #store: StateStore
  readonly #clock: Clock
  readonly #view: ExecutionView
  #context = { timeMs: 0, seed: 0, machineVersion: 0, scope: '', clockMs: 0 } satisfies QueryContext
  #untilClockRead = READS_PER_CLOCK_READ
  /** Null while they have taken too little of this turn for anybody to look. */
  #sliceEndMs: number | null = null
  #isSliceOver = false
  readonly #endSlice = (): void => {
    this.#sliceEndMs = null
    this.#isSliceOver = false
  }

  constructor(raft: Raft, machine: Machine<Command, Reply>, store: StateStore, clock: Clock) {
    this.#raft = raft
    this.#machine = machine
    this.#store = store
    this.#clock = clock
    this.#view = new ExecutionView(store)
  }

  /** Whether `read` may be called, until the caller returns to the event loop. */
  begin(): boolean {
    if (this.#isSliceOver) return false
    const index = this.#raft.soleReadIndex()
    const { applied, timeMs, scope } = this.#store
    if (index === null || applied.position.index < index) return false
    const { machineVersion } = applied
    const { seed } = this.#context
    this.#context = { timeMs, seed, machineVersion, scope, clockMs: this.#clock.wallMs() }
    return true
  }

  /** undefined: ask the reader. */
  read(command: Command): Reply | undefined {
    this.#untilClockRead -= 1
    if (this.#untilClockRead === 0) this.#readClock()
    if (this.#isSliceOver) return undefined
    this.#context.seed = nextSeed(this.#context.seed)
    try {
      const outcome = this.#machine.query(this.#view, command, this.#context)
      return outcome.kind === 'done' ? outcome.reply : undefined
    } catch {
      // It throws for the reader too, who says so.
      return undefined
    }
  }

  #readClock(): void {
    this.#untilClockRead = READS_PER_CLOCK_READ
    const nowMs = this.#clock.monotonicMs()
    if (this.#sliceEndMs === null) {
      this.#sliceEndMs = nowMs + SLICE_MS
      this.#clock.endOfTurn(this.#endSlice)
    } else this.#isSliceOver = nowMs >= this.#sliceEndMs
  }
}
